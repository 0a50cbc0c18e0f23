// The key that the clients use: its keyspace, its name, and the level of reads.
import { Keyspace, State, server } from "./api";
import { at, h, options, say, set } from "./dom";
import { firstKey } from "./sessions";

// Level describes a consistency level: its guarantee, an anomaly that it allows, and a lesson that shows it.
interface Level { value: string; name: string; promise: string; allows?: string; lesson?: string }

const levels: Level[] = [
  { value: "eventual", name: "eventual", promise: "The node responds immediately from its own replica.", allows: "The value may be stale. Even the client's own write may be missing.", lesson: "read-your-writes" },
  { value: "monotonic", name: "monotonic", promise: "A read is never older than the client's earlier reads.", allows: "The client's own last write may be missing.", lesson: "read-your-writes" },
  { value: "read-your-writes", name: "read your writes", promise: "A read includes the client's own writes.", allows: "A write of another client may appear and then disappear.", lesson: "monotonic-reads" },
  { value: "causal", name: "causal", promise: "A read includes everything that the client has written or read, and its causes.", allows: "The newest writes of other clients may be missing.", lesson: "cap" },
  { value: "bounded:2s", name: "bounded 2 s", promise: "The value is at most two seconds out of date.", allows: "Writes of the last two seconds may be missing.", lesson: "pacelc" },
  { value: "quorum", name: "quorum", promise: "A read returns the newest value in a majority of the nodes.", allows: "While a write is in progress, one read may see it and the next one may not. With last-writer-wins, clock skew can let an earlier write win.", lesson: "quorum" },
  { value: "strong", name: "strong", promise: "Linearizable: each operation takes effect at one instant between " +
    "its request and response. A read sees every completed write, and everything that earlier reads have seen." },
];

// known has every keyspace that was there, because the state omits those whose nodes do not answer.
const known = new Map<string, Keyspace>();

export const keyspace = () => at<HTMLSelectElement>("keyspace").value;
export const key = () => at<HTMLInputElement>("key").value;
export const blind = () => mode() === "ap" && at<HTMLInputElement>("blind").checked;
export const level = () => document.querySelector<HTMLInputElement>('input[name="level"]:checked')?.value ?? "";
export const usual = () => (mode() === "ap" ? "causal" : "strong"); // the default level of the keyspace
export const space = () => known.get(keyspace());
export const mode = () => space()?.mode;

// init calls changed after the user has chosen another key, keyspace or level.
export function init(changed: () => void): void {
  at<HTMLInputElement>("key").value = firstKey;
  for (const { value, name } of levels) at("dial").append(h("label", {}, h("input", { type: "radio", name: "level", value }), h("span", {}, name)));
  at("keyspace").addEventListener("change", usualLevel);
  at("choice").addEventListener("input", explain);
  at("choice").addEventListener("change", changed);
  at("choice").addEventListener("submit", (e) => e.preventDefault());
}

export function show(s: State): void {
  for (const k of s.keyspaces) known.set(k.name, k);
  options(at("keyspace"), s.keyspaces.map((k): [string, string] => [k.name, `${k.name} (${k.mode})`]));
  if (!level() && s.keyspaces.length > 0) usualLevel();
  explain();
}

function usualLevel(): void {
  for (const input of Array.from(document.querySelectorAll<HTMLInputElement>('input[name="level"]'))) input.checked = input.value === usual();
  explain();
}

function explain(): void {
  const chosen = levels.find(({ value }) => value === level());
  say(at("meaning"), chosen?.promise ?? "");
  at("allows").hidden = !chosen?.allows;
  say(at("anomaly"), chosen?.allows ?? "");
  set(at("anomaly-lesson"), "href", server.lesson(chosen?.lesson ?? ""));
  at("blind").parentElement!.hidden = mode() !== "ap";
}
