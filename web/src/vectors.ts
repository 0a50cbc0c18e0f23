// Vectors and dots, with the names of nodes in place of their actors.
import { State } from "./api";

let actors: Record<string, string> = {};

export function learn(s: State): void {
  actors = s.actors ?? {};
}

// named replaces the actor of each dot in a text. The page does not know an actor that ended before it was
// opened, and shows its first digits.
export const named = (text: string) => text.replace(/\b([0-9a-f]{16}):(\d+)/g, (_, actor: string, n: string) => `${actors[actor] ?? `old node ${actor.slice(0, 4)}`}: ${n}`);

// vector returns dots as {n1: 1, n5: 2}. They are separated by commas.
export const vector = (dots: string) => `{${dots.split(",").map(named).sort().join(", ")}}`;
