// The line on the first screen that says what to try next.

export type Mode = "cp" | "ap";

// Situation is the state of the first screen.
export interface Situation {
  mode: Mode;
  cut: boolean; // a link is cut
  separated: boolean; // the nodes of the two clients cannot reach each other
  silent?: string; // the node of a client, if it does not answer
  electing: boolean; // the majority has no leader
  hasValue: boolean; // a node holds a value
  agree: boolean; // all nodes hold the same values
  // puts has the outcome of each client's last put since the network or the mode changed.
  puts: { client: string; outcome?: string }[];
  tried: Set<Mode>; // the modes in which both clients have put a value during a cut
}

// guide returns what has happened, and the next step.
export function guide(s: Situation): [fact: string, next: string] {
  if (s.silent) return [`${s.silent} is not responding.`, "If it is stopped, restart it in the Console."];
  if (!s.cut) return whole(s);
  if (!s.separated) return ["Some links are cut, but not between the two clients.", "Heal the network."];
  if (s.electing) return ["The majority has no leader yet.", "Wait until it elects one."];
  const waiting = s.puts.filter((p) => !p.outcome).map((p) => p.client);
  if (waiting.length > 0) return ["The network is partitioned.", `Press Put for ${waiting.join(" and for ")}.`];
  const failed = s.puts.filter((p) => p.outcome !== "ok").map((p) => p.client);
  if (failed.length === 0) return [s.mode === "ap" ? "ap stays available: both sides wrote, and now they disagree." : "Both clients still reach a majority.", "Heal the network."];
  if (failed.length > 1 || s.mode === "ap") return [`${failed.join(" and ")} could not write.`, "Press Put again, or heal the network."];
  return [`cp stays consistent: only the majority writes, so ${failed[0]} gets an error.`, s.tried.has("ap") ? "Heal the network." : "Now choose ap."];
}

function whole(s: Situation): [string, string] {
  if (!s.hasValue) return ["Each node keeps a copy of one value.", "Press Put to write it."];
  if (!s.agree) return ["The nodes are replicating the value.", ""];
  const same = "All nodes have the same value.";
  if (!s.tried.has(s.mode)) return [same, "Now partition the network."];
  const other = s.mode === "cp" ? "ap" : "cp";
  return [same, s.tried.has(other) ? "You have seen both choices. Continue with the Lessons." : `Now choose ${other}.`];
}
