// The card of a client: its name, its buttons, and its latest answer in plain words. The first screen and
// the challenges use it.
import { duration, h, set } from "./dom";
import { holds, linkFault } from "./network";
import { Palette } from "./palette";
import { ClusterState, Op } from "./run";

// Exchange is a get or a put, with its answer.
export type Exchange = Pick<Op, "do" | "node" | "key" | "value" | "outcome" | "code" | "values"> & { ms: number };

export class Card {
  readonly element: HTMLElement;
  private readonly answer = h("p", { class: "said", role: "status" });

  // heading stands beside the name, and controls below it.
  constructor(name: string, private readonly palette: Palette, heading: (Node | string)[], controls: Node[]) {
    this.element = h("div", { class: "client-card", role: "group", "aria-label": name, "data-card": name },
      h("div", { class: "card-head" }, h("h2", {}, name), ...heading), h("div", { class: "card-controls" }, ...controls), this.answer);
  }

  clear(): void {
    this.tell("");
  }

  // wait shows that an operation is in progress.
  wait(node: string): void {
    this.tell("pending", `Waiting for ${node}…`);
  }

  // fail shows why an operation was not sent.
  fail(reason: string): void {
    this.tell("fail", `✕ ${reason}`);
  }

  // show shows an answer. state is the state of the cluster at that time, which explains a failure.
  show(e: Exchange, state: ClusterState | undefined): void {
    const took = duration(e.ms), chips = (e.do === "put" ? [e.value ?? ""] : [...e.values ?? []].sort()).flatMap((v) => [" ", this.palette.chip(v)]);
    if (e.outcome === "ok" && e.do === "put") this.tell("ok", h("strong", {}, "✓ Wrote"), ...chips, ` in ${took}`);
    else if (e.outcome === "ok") this.tell("ok", h("strong", {}, "✓ Read"), ...(chips.length > 0 ? chips : [" no value"]), ` in ${took}`);
    else if (e.outcome === "unknown" && e.do === "put") this.tell("unknown", h("strong", {}, "? Unknown"), ` after ${took}. ${reason(e, state)}`, ...chips, " may still be written.");
    else this.tell("fail", h("strong", {}, e.do === "put" ? "✕ Put rejected" : "✕ Get rejected"), ` after ${took}. ${reason(e, state)}`);
  }

  private tell(outcome: string, ...content: (Node | string)[]): void {
    set(this.answer, "data-outcome", outcome);
    this.answer.replaceChildren(...content);
  }
}

// offer labels a button with the value that it puts.
export function offer(button: HTMLElement, value: string, palette: Palette): void {
  if (button.dataset.offer === value) return;
  button.dataset.offer = value;
  button.replaceChildren("Put ", palette.chip(value));
}

// reason explains why an operation has failed.
function reason(e: Exchange, state: ClusterState | undefined): string {
  if (state?.nodes.find((n) => n.id === e.node)?.down) return `${e.node} is not responding.`;
  switch (e.code) {
    case "SessionUnreachable": return `${e.node} does not have a value that this client has already seen.`;
    case "NotReplicated": return "Too few nodes acknowledged the write.";
    case "TooStale": return `${e.node} cannot prove that its value is recent enough.`;
    case "LevelUnsupported": return "This keyspace does not support this level.";
    case "NoSuchKeyspace": return "The keyspace does not exist.";
    case "Unavailable": case "Unknown": case "NotLeader": case "CircuitOpen":
      return state && !reachesMajority(state, e) ? `${e.node} cannot reach a majority.` : "The other nodes did not respond in time.";
    default: return `The error is ${e.code}.`;
  }
}

function reachesMajority(state: ClusterState, { node, key }: Exchange): boolean {
  const replicas = state.nodes.filter((n) => holds(state, n.id, key));
  const reached = replicas.filter((n) => !n.down && !linkFault(state, node, n.id)?.cut && !linkFault(state, n.id, node)?.cut);
  return 2 * reached.length > replicas.length;
}
