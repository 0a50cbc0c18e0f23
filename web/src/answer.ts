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

// lines returns the answer to an operation. remedy is what to try if the node is unavailable.
export function lines(o: Operation, r: Reply, remedy?: string): Element[] {
  const proof = r.proof ? [proofOf(r.proof)] : [];
  return r.error ? [...failed(o, r, r.error, remedy), ...proof] : [...succeeded(o, r), ...proof];
}

// refused returns the lines for a request that the server has rejected.
export const refused = (e: Refused) => [h("p", { class: "outcome fail" }, `✕ ${e.text}`)];

function failed(o: Operation, r: Reply, e: Failure, remedy?: string): Element[] {
  const next = nextStep(e, remedy);
  const unknown = r.outcome === "unknown", took = duration(r.took_ms);
  return [
    h("p", { class: `outcome ${r.outcome}` }, `${marks[r.outcome]} ${title(o)}: ${unknown ? "no response after" : "rejected after"} ${took}`),
    h("p", {}, named(e.message)), ...(next ? [h("p", {}, `Try: ${next}.`)] : []),
  ];
}

function succeeded(o: Operation, r: Reply): Element[] {
  const many = r.values.length > 1 ? `. Conflict: ${r.values.length} values` : "";
  const text = `${marks["ok"]} ${title(o)}: ok in ${duration(r.took_ms)}${many}`;
  const values = o.do === "put" ? [{ text: o.value.slice(0, 200), size: o.value.length, clipped: o.value.length > 200 }] : r.values;
  const absent = o.do === "get" && !r.found ? [h("p", {}, h("em", {}, "no value"))] : [];
  return [h("p", { class: "outcome ok" }, text), ...absent, ...(values.length ? [h("ul", { class: "values" }, ...values.map((v) => h("li", {}, shown(v))))] : [])];
}

// nextStep returns what to try after a failure, in terms of the controls of the page.
function nextStep(e: Failure, remedy?: string): string {
  switch (e.code) {
    case "SessionUnreachable": return "the previous node, Heal all, or New session";
    case "TooStale": return "another node, Heal all, or a weaker level";
    case "LevelUnsupported": return "another level, or a cp keyspace";
    case "Unknown": return "a read of the key before you write again";
    case "Unavailable": return remedy ?? advice(e);
    default: return advice(e);
  }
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
