// The connection of a live lesson to its server.
import { Lesson } from "./scenes";
import { Classroom, Votes } from "./tally";

export interface Turn { scene: number; answer?: boolean; choice?: string; vote?: "show" | "again" }
export interface Listener {
  play(lesson: Lesson): void;
  classroom(c: Classroom): void;
  votes(v: Votes): void;
  ended(): void; // the server no longer has the lesson
}

let events: EventSource | undefined;

// open starts the lesson that the URL names, or joins it if it is open. If anew is set, it ends the open one.
export async function open(anew: boolean, to: Listener): Promise<void> {
  events?.close();
  await post("/api/lesson", { name: location.pathname.split("/")[2], anew });
  const source = events = new EventSource("api/events");
  for (const topic of ["play", "classroom", "votes"] as const) {
    source.addEventListener(topic, (e) => to[topic](JSON.parse(e.data)));
  }
  source.onerror = () => {
    if (source.readyState === EventSource.CLOSED) to.ended(); // otherwise it reconnects
  };
}

export function turn(t: Turn): Promise<void> {
  return post("api/turn", t);
}

// post sends a command. It throws an error with a sentence for the user if that fails.
async function post(path: string, body: object): Promise<void> {
  const response = await fetch(path, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) }).catch(() => {
    throw new Error("The server is not responding. Is kvctl demo still running?");
  });
  if (response.ok) return;
  const failure = await response.json().then((out) => out.error, () => ({ message: `status ${response.status}` }));
  throw new Error(`The request failed: ${failure.message}.${failure.try ? ` Try: ${failure.try}.` : ""}`);
}
