// The types of the messages from internal/frontend/webui, and the functions that exchange them.

export interface Replica { node: string; role: string; ready: boolean; leader?: string; term?: number; revision?: number; vector?: string; detail?: string }
export interface Group { id: string; shard: number; leader?: string; term?: number; serving: string[]; members: string[]; replicas: Replica[] }
export interface Keyspace { id: number; name: string; mode: string; groups: Group[]; differ: number; conflicts: number; partly?: boolean }
export interface NodeState { id: string; state: string; reasons?: string[]; skew_ms?: number }
export interface Rule { from: string; to: string; action: string; delay_ms?: number; loss?: number }
export interface State { name: string; from?: string; cannot: Record<string, string> | null; nodes: NodeState[]; rules: Rule[]; net: string; links: string; keyspaces: Keyspace[]; actors?: Record<string, string> }

export interface Shown { text: string; size: number; binary?: boolean; clipped?: boolean }
export interface Failure { code: string; message: string; try?: string; maybe_applied?: boolean }
export interface Proof { node: string; group: string; role: string; term?: number; vector?: string; level_asked?: string; level_served?: string; waited_ms: number; waited_for?: string; staleness_ms?: number; pacelc?: string }
export interface Reply { id: number; outcome: string; found?: boolean; values: Shown[]; revision?: number; replaced?: number; context?: string; acked?: number; wanted?: number; proof?: Proof; session: string; took_ms: number; error?: Failure }
export interface View { node: string; answers: boolean; why?: string; values: Shown[]; revision?: number; version?: number; siblings?: (Shown & { dot: string; field?: string })[] }
export interface KeyView { keyspace: string; key: string; mode: string; conflict: string; group: string; replicas: View[] }

export interface Began { id: number; t: number; client: string; at: string; do: string; keyspace: string; key: string; value?: string; level?: string; blind?: boolean }
export interface Ended { id: number; t: number; outcome: string; code?: string; node?: string; values?: string[] }
export interface Entry { t: number; kind: string; text: string; node?: string; began?: boolean; ended?: boolean }
export interface Checker { name: string; claim: string; verdict: string; sentence: string; witness: number[] }
export interface Verdict { verdict: string; ops: number; ok: number; failed: number; unknown: number; checkers: Checker[]; not?: string[] }
export type SessionKind = "writer" | "witness" | "stranger";
export interface Series {
  answered: number; failed: number; missed: number;
  status?: "guaranteed and held" | "violated" | "not guaranteed, not seen" | "not checked";
  timed: number; p50_ms: number; max_ms: number; leader_p50_ms?: number;
}
export interface LevelRow {
  level: string; bound?: string; pacelc: string; queues?: boolean; reads: Record<SessionKind, Series>;
}
export interface WriteRow extends Series { w?: string }
export interface Chart { keyspace: string; mode: string; links: string; levels: LevelRow[]; writes: WriteRow[] }
export interface Lesson { name: string; title: string; description: string; tags: string[]; group: string; selected?: boolean }
export interface Recorded { steps: number; most: number }
export interface Load { running: boolean; keyspace: string; until: number; measure: boolean }

export class Refused extends Error {
  constructor(readonly failure: Failure) { super(failure.message); }

  // text returns the message, and what to try next.
  get text(): string {
    const next = advice(this.failure);
    return next ? `${this.message.replace(/\.$/, "")}. Try: ${next}.` : this.message;
  }
}

// advice returns what to try next, or "" if that is a flag of the command line.
export const advice = (f: Failure) => (f.try && !/(^|\s)--\w/.test(f.try) ? f.try : "");

// lesson is the name of the lesson that this page shows, if any: see internal/teaching/lessons.
export const lesson = /^\/lesson\/([a-z0-9-]+)\//.exec(location.pathname)?.[1];

// server is the server of the page. try.ts replaces it with one that runs in the browser.
export const server = {
  fetch: (path: string, init?: RequestInit): Promise<Response> => fetch(path, init),
  events: (path: string): Events => new EventSource(path),
  lesson: (name: string) => `lesson/${name}/`, // the address of a lesson
};

// Events is the part of an EventSource that the page uses.
export interface Events {
  readonly readyState: number;
  onerror: ((e: Event) => void) | null;
  addEventListener(name: string, receive: (e: Event) => void): void;
  close(): void;
}

// ask sends a command and returns the response. It throws Refused if the server rejects the command
// or does not answer.
export async function ask<T>(name: string, body: object, signal?: AbortSignal): Promise<T> {
  let response: Response;
  try {
    response = await server.fetch(name === "lesson" ? "/api/lesson" : `api/${name}`, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body), signal });
  } catch {
    throw new Refused({ code: "Unavailable", message: "The web UI server is not responding", try: "again when it is running" });
  }
  if (response.status === 401) location.reload(); // the login has ended, and the server says how to get another
  const out = await response.json().catch(() => ({ error: { code: "Unavailable", message: `the server returned status ${response.status}` } }));
  if (!response.ok) throw new Refused(out.error);
  return out as T;
}

// Listener receives the events of the server.
export interface Listener {
  hello(anew: boolean, now: number): void;
  lost(): void;
  keysOnly(): void; // the user has no console, so no other events follow
  state(s: State): void;
  began(o: Began): void;
  ended(o: Ended): void;
  log(e: Entry): void;
  verdict(v: Verdict): void;
  charts(c: Record<string, Chart>): void;
  load(l: Load): void;
  lessons(all: Lesson[]): void;
  record(r: Recorded): void;
}

// source is the open event stream. An EventSource reconnects by itself and sends the ID of the last
// event. If the server has rejected it, listen opens a new one after a second.
let source: Events | undefined;

export function listen(to: Listener): void {
  source?.close();
  const own = source = server.events("api/events");
  const on = <T>(name: string, f: (v: T) => void) => own.addEventListener(name, (e) => f(JSON.parse((e as MessageEvent<string>).data)));
  on<{ anew: boolean; now: number }>("hello", (v) => to.hello(v.anew, v.now));
  on("keysonly", () => {
    own.close();
    to.keysOnly();
  });
  on<State>("state", (v) => to.state(v));
  on<Began>("began", (v) => to.began(v));
  on<Ended>("ended", (v) => to.ended(v));
  on<Entry>("log", (v) => to.log(v));
  on<Verdict>("verdict", (v) => to.verdict(v));
  on<Record<string, Chart>>("charts", (v) => to.charts(v));
  on<Load>("load", (v) => to.load(v));
  on<Lesson[]>("lessons", (v) => to.lessons(v));
  on<Recorded>("record", (v) => to.record(v));
  own.onerror = () => {
    to.lost();
    if (own.readyState !== EventSource.CLOSED) return;
    void server.fetch("icon.svg").then((r) => { if (r.status === 401) location.reload(); }, () => undefined); // the login has ended
    setTimeout(() => { if (source === own) listen(to); }, 1000);
  };
}
