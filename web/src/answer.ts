// The answer to an operation, in words, with its proof.
import { Failure, Proof, Refused, Reply, Shown, advice } from "./api";
import { duration, h } from "./dom";
import { Palette } from "./palette";
import { Operation } from "./sessions";
import { named, vector } from "./vectors";

// palette has the colours of the values of this cluster.
export const palette = new Palette();

const marks: Record<string, string> = { ok: "●", fail: "✕", unknown: "◇" };

const title = (o: Operation) => `${o.do} ${o.keyspace}/${o.key}`;

// pending is shown until the answer arrives.
export const pending = (o: Operation) => h("p", { class: "pending" }, `${title(o)}: waiting for ${o.at || "a node"}…`);

// Cause says why a node is unavailable, and what to try next.
export interface Cause { why: string; next: string }

// lines returns the answer to an operation. cause explains why the node may be unavailable.
export function lines(o: Operation, r: Reply, cause?: Cause): Element[] {
  const proof = r.proof ? [proofOf(r.proof)] : [];
  return r.error ? [...failed(o, r, r.error, cause), ...proof] : [...succeeded(o, r), ...proof];
}

// refused returns the lines for a request that the server has rejected.
export const refused = (e: Refused) => [h("p", { class: "outcome fail" }, `✕ ${e.text}`)];

function failed(o: Operation, r: Reply, e: Failure, cause?: Cause): Element[] {
  const [why, next] = explain(e, cause);
  const unknown = r.outcome === "unknown", took = duration(r.took_ms);
  const effect = o.do === "get" ? "" : unknown ? "The write may have been applied. Read the key before you write again." : "Nothing was written.";
  return [
    h("p", { class: `outcome ${r.outcome}` }, `${marks[r.outcome]} ${title(o)}: ${unknown ? "no response after" : "rejected after"} ${took}`),
    h("p", {}, `${why} ${effect}`), ...(next ? [h("p", {}, `Try: ${next}.`)] : []),
  ];
}

function succeeded(o: Operation, r: Reply): Element[] {
  const many = r.values.length > 1 ? `. Conflict: ${r.values.length} values` : "";
  const text = `${marks["ok"]} ${title(o)}: ok in ${duration(r.took_ms)}${many}`;
  const values = o.do === "put" ? [{ text: o.value.slice(0, 200), size: o.value.length, clipped: o.value.length > 200 }] : r.values;
  const absent = o.do === "get" && !r.found ? [h("p", {}, h("em", {}, "no value"))] : [];
  return [h("p", { class: "outcome ok" }, text), ...absent, ...(values.length ? [h("ul", { class: "values" }, ...values.map((v) => h("li", {}, shown(v))))] : [])];
}

// explain returns why an operation failed, and what to try next.
function explain(e: Failure, cause?: Cause): [why: string, next: string] {
  if (e.code === "SessionUnreachable") return ["This node is missing a write that this client has already seen.", "the previous node, Heal all, or New session"];
  if (e.code === "TooStale") return ["This node cannot prove that its value is recent enough.", "another node, Heal all, or a weaker level"];
  if (e.code === "LevelUnsupported") return ["This keyspace does not support this consistency level.", "another level, or a cp keyspace"];
  if (cause && (e.code === "Unavailable" || e.code === "Unknown")) return [cause.why, cause.next];
  return [`${named(e.message)}.`, advice(e)];
}

// proofOf lists how an answer was produced and how fresh it is, as kvctl get --explain does.
function proofOf(p: Proof): Element {
  const facts: [string, string][] = [["role", `${p.role}${p.term ? `, term ${p.term}` : ""}`]];
  if (p.level_served) facts.push(["level", `requested ${p.level_asked}, served ${p.level_served}${p.pacelc ? ` (${p.pacelc})` : ""}`]);
  if (p.vector) facts.push(["writes applied", vector(p.vector)]);
  if (p.waited_ms > 0) facts.push(["waited", `${duration(p.waited_ms)}${p.waited_for ? ` for ${named(p.waited_for)}` : ""}`]);
  if (p.level_served) facts.push(["staleness", p.staleness_ms === undefined ? "unknown" : `at most ${duration(p.staleness_ms)}`]);
  return h("details", { class: "proof" }, h("summary", {}, `served by ${p.node}`), h("dl", {}, ...facts.flatMap(([k, v]) => [h("dt", {}, k), h("dd", {}, v)])));
}

// shown displays a value, and notes if it is encoded or clipped.
export function shown(v: Shown): Element {
  const note = [v.binary ? "base64" : "", v.clipped ? `the first part of ${v.size} bytes` : ""].filter(Boolean).join(", ");
  return h("span", {}, h("span", { class: `value chip ${palette.colour(v.text)}` }, v.text), ...(note ? [h("small", {}, ` (${note})`)] : []));
}
