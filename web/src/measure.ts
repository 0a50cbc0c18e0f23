// The measured cost of each level, and test traffic.
import { Chart, LevelRow, Load, Refused, State, ask } from "./api";
import { at, duration, each, h, options, say } from "./dom";
import { keyspace } from "./key";

const delayMS = 80; // as in the lesson about PACELC

export function init(): void {
  const measure = () => ask("load", { keyspace: at<HTMLSelectElement>("measure-keyspace").value, seconds: 10, measure: true });
  const button = (id: string, press: () => Promise<unknown>) => at(id).addEventListener("click", () => {
    press().then(() => say(at("measure-error"), ""), (e: Refused) => say(at("measure-error"), e.text));
  });
  button("measure-slow", () => ask("links", { do: "delay", what: "*", delay_ms: delayMS }).then(measure));
  button("measure-go", measure);
  button("measure-heal", () => ask("links", { do: "heal", what: "" }));
  button("traffic", () => ask("load", { keyspace: keyspace(), seconds: 20 }));
}

export function show(s: State): void {
  const ownsLinks = !s.from && !s.cannot?.["links"]; // a node can delay only its own links
  options(at("measure-keyspace"), s.keyspaces.map((k): [string, string] => [k.name, `${k.name} (${k.mode})`]));
  at("measure").hidden = Boolean(s.cannot?.["measure"]);
  at("measure-slow").hidden = !ownsLinks;
  at("measure-heal").hidden = !ownsLinks || !s.net;
}

export function running(l: Load): void {
  for (const id of ["traffic", "measure-slow", "measure-go"]) at<HTMLButtonElement>(id).disabled = l.running;
  say(at("measure-state"), !l.running ? "" : l.measure ? `Measuring ${l.keyspace}. This takes about 20 seconds…` : `Test traffic is running on ${l.keyspace}…`);
}

export function charts(all: Record<string, Chart>): void {
  const longest = Math.max(10, ...Object.values(all).flatMap((c) => c.rows.map((r) => r.p50_ms))); // all charts have one scale
  each(at("charts"), Object.values(all), (c) => JSON.stringify([c, longest]), (c) =>
    h("div", {}, h("h3", {}, `${c.keyspace} (${c.mode}). ${c.links}`), bars(c, longest), numbers(c)));
}

const isWrite = (r: LevelRow) => r.level === "put";
const title = (r: LevelRow) => h("th", { scope: "row" }, isWrite(r) ? "write" : r.bound ? `${r.level} ${r.bound}` : r.level);
const head = (...titles: string[]) => h("thead", {}, h("tr", {}, ...titles.map((t) => h("th", { scope: "col" }, t))));

// bars returns the chart: a row for each level with its median time and its share of stale answers.
function bars(c: Chart, longest: number): Element {
  return h("table", { class: "chart" }, head("Level", "Time to answer (median)", "Old values"),
    h("tbody", {}, ...c.rows.map((r) => h("tr", { "data-level": r.level }, title(r), timeCell(r, longest), staleCell(r)))));
}

function timeCell(r: LevelRow, longest: number): Element {
  const atLeader = r.leader_p50_ms && r.p50_ms > 10 && r.leader_p50_ms < 0.8 * r.p50_ms ? [h("small", {}, `${duration(r.leader_p50_ms)} at the leader`)] : [];
  const failed = r.failed > 0 ? [h("small", { class: "error" }, `${r.failed} of ${r.failed + r.answered} failed`)] : [];
  return h("td", { class: "time" }, ...(r.answered > 0 ? [bar(r.p50_ms / longest, duration(r.p50_ms))] : []), ...atLeader, ...failed);
}

function staleCell(r: LevelRow): Element {
  if (isWrite(r) || r.answered === 0) return h("td");
  const share = r.stale / r.answered;
  return h("td", { class: "stale" }, bar(share, `${Math.round(100 * share)}\u00a0%`));
}

// bar returns a bar with its label. part is its length, from 0 to 1.
function bar(part: number, label: string): Element {
  const filled = h("span", { class: "filled" });
  filled.style.setProperty("--part", String(part));
  return h("div", { class: "measured" }, filled, label);
}

function numbers(c: Chart): Element {
  const cells = (r: LevelRow) => [r.pacelc ?? "", r.answered, r.failed, duration(r.p50_ms), duration(r.p99_ms), ...(isWrite(r) ? ["", ""] : [r.stale, duration(r.old_p99_ms)])];
  const table = h("table", {}, head("Level", "PACELC", "Answered", "Failed", "Median", "99th percentile", "Old values", "Age (99th percentile)"),
    h("tbody", {}, ...c.rows.map((r) => h("tr", {}, title(r), ...cells(r).map((text) => h("td", {}, String(text)))))));
  return h("details", {}, h("summary", {}, "All numbers"), h("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": `All numbers of ${c.keyspace}` }, table));
}
