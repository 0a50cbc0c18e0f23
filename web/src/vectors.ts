// Vectors and dots, with the names of nodes in place of their actors.
import { State } from "./api";

let actors: Record<string, string> = {};

export function learn(s: State): void {
  actors = s.actors ?? {};
}

// named replaces the actor of each dot in a text. An actor that no reachable node has reported is shown by its
// first digits.
export const named = (text: string) => text.replace(/\b([0-9a-f]{16}):(\d+)/g, (_, actor: string, n: string) => `${actors[actor] ?? `actor ${actor.slice(0, 6)}`}: ${n}`);

// vector returns dots as {n1: 1, n5: 2}. They are separated by commas.
export function vector(text: string): string {
  const dots = text.split(",");
  const listed = dots.filter((dot) => !dot.startsWith("closed:"));
  return `{${listed.map(named).sort().join(", ")}}${listed.length < dots.length ? ", plus writes from before earlier restarts" : ""}`;
}
