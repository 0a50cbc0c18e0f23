// The words for a message between nodes.
import { Message, Op } from "./run";

// A refusal of these requests is part of Raft. Any other is an error.
const raftKinds = ["append", "vote", "read index"];

// nameOf returns the short name on the arrow of a message. op is the operation that has caused it.
export function nameOf(m: Message, op?: Op): string {
  if (m.refused) return raftKinds.includes(m.kind) ? "no" : "error";
  if (m.reply) return m.value ?? (m.kind === "vote" ? "yes" : "ok");
  if (m.kind !== "write") return m.kind;
  return m.value ? `write ${m.value}` : op?.do ?? m.kind; // a delete has no value
}

// describeMessage returns a message as a sentence. It says that the message is lost only if that is known at a time.
export function describeMessage(m: Message, op: Op | undefined, time: number): string {
  const name = m.reply ? `response to ${m.kind}: ${nameOf(m, op)}` : nameOf(m, op);
  const notes = [m.term && `term ${m.term}`, m.lost && m.arrived <= time && "lost", m.unawaited && "not waited for"];
  return [`${m.from} to ${m.to}: ${name}`, ...notes.filter(Boolean)].join(", ");
}
