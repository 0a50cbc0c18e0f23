// The effect of the link rules on nodes.
import { State } from "./api";

const isCut = (s: State, from: string, to: string) => s.rules.some((r) => r.action !== "pass" && (r.from === from || r.from === "*") && (r.to === to || r.to === "*"));

// separated reports whether the link between two nodes is cut in either direction.
export const separated = (s: State, a: string, b: string) => a !== b && (isCut(s, a, b) || isCut(s, b, a));

// side returns the node and all nodes that it can talk to.
export function side(s: State, node: string): string[] {
  return s.nodes.filter((n) => n.id === node || (n.state !== "unreachable" && !separated(s, node, n.id))).map((n) => n.id);
}
