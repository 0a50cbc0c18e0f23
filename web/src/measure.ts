// The measured cost and anomalies of each level, and test traffic.
import { Chart, LevelRow, Load, Refused, Series, SessionKind, State, WriteRow, ask } from "./api";
import { at, duration, each, h, options, say } from "./dom";
import { keyspace } from "./key";

const delayMS = 80; // as in the lesson about PACELC

let measured: Chart[] = [];

const chosen = () => at<HTMLSelectElement>("measure-keyspace").value;

export function init(): void {
  const measure = () => ask("load", { keyspace: chosen(), seconds: 30, measure: true });
  at("measure-keyspace").addEventListener("change", draw);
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
  const text = l.measure ? `Measuring ${l.keyspace} for about 30 s…` : `Test traffic is running on ${l.keyspace}…`;
  say(at("measure-state"), l.running ? text : "");
}

export function charts(all: Record<string, Chart>): void {
  measured = Object.values(all);
  draw();
}

// draw shows the charts, that of the chosen keyspace first. All have one scale of time.
function draw(): void {
  const all = measured.flatMap((c) => [...c.levels.flatMap((r) => Object.values(r.reads)), ...c.writes]);
  const longest = Math.max(10, ...all.map((s) => s.p50_ms));
  measured.sort((a, b) => Number(b.keyspace === chosen()) - Number(a.keyspace === chosen()));
  each(at("charts"), measured, (c) => JSON.stringify([c, longest]), (c) => h("div", {},
    h("h3", {}, `${c.keyspace} (${c.mode}). ${c.links}`),
    scrolling(`Chart of ${c.keyspace}`, bars(c, longest)),
    h("p", { class: "hint" }, notes(c).join(" ")),
    h("details", {}, h("summary", {}, "All numbers"), scrolling(`All numbers of ${c.keyspace}`, numbers(c)))));
}

// sessions are the columns of a chart. anomaly is the meaning of a read that misses the write.
const sessions: { kind: SessionKind; title: string; anomaly: string }[] = [
  { kind: "writer", title: "The writer's own session", anomaly: "misses its own write" },
  { kind: "witness", title: "Another session that has read the write", anomaly: "goes back in time" },
  { kind: "stranger", title: "Another session that has not read it", anomaly: "misses the latest write" },
];

const levelName = (r: LevelRow) => (r.bound ? `${r.level} ${r.bound}` : r.level);
const writeName = (r: WriteRow) => (r.w ? `write, w=${r.w}` : "write");
const rowHead = (text: string) => h("th", { scope: "row" }, text);
const columnHead = (text: string) => h("th", { scope: "col" }, text);
const scrolling = (name: string, table: Element) =>
  h("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": name }, table);

// bars returns the chart. For each level and session it has the median time, and how often the anomaly happened.
function bars(c: Chart, longest: number): Element {
  const reads = (r: LevelRow) => sessions.flatMap(({ kind }) =>
    [timeCell(r.reads[kind], longest), anomalyCell(r.reads[kind])]);
  const head = h("thead", {},
    h("tr", {}, h("td"), ...sessions.map((s) => h("th", { scope: "colgroup", colspan: 2 }, s.title))),
    h("tr", {}, ...["Level", ...sessions.flatMap((s) => ["median time", s.anomaly])].map(columnHead)));
  return h("table", { class: "chart" }, head, h("tbody", {},
    ...c.levels.map((r) => h("tr", { "data-level": r.level }, rowHead(levelName(r)), ...reads(r))),
    ...c.writes.map((r) =>
      h("tr", {}, rowHead(writeName(r)), timeCell(r, longest), h("td", { colspan: 5 }, ...failures(r, "not acknowledged"))))));
}

function timeCell(s: Series, longest: number): Element {
  if (s.timed === 0) return h("td", { class: "time" });
  const filled = h("span", { class: "filled" });
  filled.style.setProperty("--part", String(s.p50_ms / longest));
  return h("td", { class: "time" }, h("div", { class: "measured" }, filled, duration(s.p50_ms)));
}

// anomalyCell says "prevented" only if the level promises it and the measurement agrees.
function anomalyCell(s: Series): Element {
  if (s.answered === 0) return h("td", {}, ...failures(s));
  const count = `${s.missed} of ${s.answered}`;
  const [style, text] = s.status === "violated" ? ["happened", `✕ ${count}`]
    : s.status === "guaranteed and held" ? ["prevented", `✓ prevented: ${count}`] : ["unpromised", `not guaranteed: ${count}`];
  return h("td", { class: style }, text, ...failures(s));
}

// failures returns a note on the operations that did not succeed. Such a write may still have been applied.
const failures = (s: Series, word = "failed") =>
  (s.failed > 0 ? [h("small", { class: "error" }, `${s.failed} ${word}`)] : []);

// notes returns the sentences that explain the rows of a chart.
function notes(c: Chart): string[] {
  const bound = c.levels.find((r) => r.bound)?.bound;
  const texts = bound ? [`bounded guarantees only writes older than ${bound}, but also waits for its session.`] : [];
  if (c.writes.some((r) => r.w)) {
    texts.push("quorum reads follow writes with w=majority. They can go back in time while a write is in progress.");
  }
  if (c.levels.some((r) => r.queues)) texts.push("On cp, quorum is served as strong.");
  const strong = c.levels.find((r) => r.level === "strong")?.reads.stranger.leader_p50_ms;
  const write = c.writes[0]?.leader_p50_ms;
  if (strong && write) texts.push(`At the leader, strong takes ${duration(strong)} and a write ${duration(write)}.`);
  return texts;
}

function numbers(c: Chart): Element {
  const times = (s: Series) => [s.p50_ms, s.max_ms, s.leader_p50_ms].map((ms) => (ms ? duration(ms) : ""));
  const row = (name: string, about: string[], s: Series, missed: string) => h("tr", {}, rowHead(name),
    ...[...about, s.answered, s.failed, missed, s.timed, ...times(s)].map((text) => h("td", {}, String(text))));
  const titles = [
    "Level", "PACELC of reads", "Session", "Served", "Failed or unknown", "Missed",
    "Timed", "Median", "Slowest", "Median at the leader",
  ];
  return h("table", {}, h("thead", {}, h("tr", {}, ...titles.map(columnHead))), h("tbody", {},
    ...c.levels.flatMap((r) => sessions.map(({ kind, title }) =>
      row(levelName(r), [r.pacelc, title], r.reads[kind], String(r.reads[kind].missed)))),
    ...c.writes.map((r) => row(writeName(r), ["", ""], r, ""))));
}
