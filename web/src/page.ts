// The page of a cluster: it connects the event stream to the parts of the page.
import { Began, Ended, Entry, Keyspace, Listener, Recorded, Refused, State, ask, lesson as played, listen } from "./api";
import * as customers from "./customers";
import { at, command, each, h, say } from "./dom";
import * as judge from "./judge";
import * as key from "./key";
import * as replicas from "./replicas";
import { isOwn, label } from "./sessions";
import * as start from "./start";
import * as timeline from "./timeline";
import * as topology from "./topology";

const keep = 200; // maximum number of lines in the log

function theme(): void {
  const select = at<HTMLSelectElement>("theme");
  select.value = localStorage.getItem("theme") ?? "";
  const put = () => {
    document.documentElement.dataset.theme = select.value;
    localStorage.setItem("theme", select.value);
  };
  select.addEventListener("change", put);
  put();
}

function availability(k: Keyspace, all: number): string {
  const groups = k.groups.map((g) => (g.serving.length === all ? "everywhere" : g.serving.length === 0 ? "nowhere" : `on ${g.serving.join(",")}`));
  const where = new Set(groups).size === 1 ? `available ${groups[0]}` : k.groups.slice(0, 4).map((g, i) => `${g.id} ${groups[i]}`).join("; ");
  if (k.mode === "cp") return `${where}${k.groups.length === 1 && k.groups[0]!.leader ? `, ${k.groups[0]!.leader} leads` : ""}`;
  const more = k.partly ? "at least " : "";
  const differ = k.differ === 0 ? (k.partly ? "no difference seen so far" : "all that answer agree") : `${more}${k.differ} ${k.differ === 1 ? "key differs" : "keys differ"}`;
  return `${where}, ${differ}${k.conflicts ? `, ${k.conflicts} ${k.conflicts === 1 ? "conflict" : "conflicts"}` : ""}`;
}

function header(s: State): void {
  say(at("name"), `${s.name ? `· ${s.name} ` : ""}· ${s.nodes.length} nodes${s.from ? `, seen from ${s.from}` : ""}`);
  each(at("availability"), s.keyspaces, (k) => k.name, () => h("li", {}, h("span"), " ", h("span")), (el, k) => {
    const whole = k.groups.every((g) => g.serving.length === s.nodes.length);
    el.className = whole ? "whole" : "part";
    say(el.children[0]!, `${whole ? "●" : "◐"} ${k.mode} ${k.name}:`);
    say(el.children[1]!, availability(k, s.nodes.length));
  });
}

function write(t: number, text: string, kind: string): void {
  const list = at("log");
  list.prepend(h("li", { class: kind }, h("time", {}, new Date(t).toLocaleTimeString("en-GB")), " ", text));
  while (list.childElementCount > keep) list.lastElementChild!.remove();
}

const outcomes: Record<string, string> = { ok: "●", fail: "✕", unknown: "◇" };

function wrote(o: Began & { end?: number }, e: Ended): void {
  if (o.client.startsWith("load")) return; // shown on the timeline only
  const what = o.do === "get" ? `get ${o.keyspace}/${o.key}${o.level ? ` at ${o.level}` : ""}` : `${o.do} ${o.keyspace}/${o.key}${o.value ? ` = ${o.value}` : ""}`;
  const seen = e.outcome === "ok" && o.do === "get" ? `: ${e.values?.length ? e.values.join(" | ") : "absent"}` : "";
  write(e.t, `${outcomes[e.outcome]} ${label(o.client)}${o.at ? ` at ${o.at}` : ""}: ${what}${seen} ${e.outcome === "ok" ? (e.node === o.at ? "" : `(${e.node})`) : `→ ${e.code}, ${e.outcome === "fail" ? "not applied" : "may have been applied"}`}`, e.outcome);
}

// choose shows what the replicas hold of the chosen key.
function choose(): void {
  customers.choose();
  void replicas.inspect();
}

// follow shows the key that another client uses, unless the user is working in this section.
function follow(o: Began): void {
  if (!at("data").contains(document.activeElement) && key.choose(o.keyspace, o.key)) choose();
}

// record shows the length of the recording, which can be saved as an experiment.
function record(r: Recorded): void {
  at("record").hidden = played !== undefined; // a lesson already exists as a file
  at("save").hidden = r.steps === 0;
  say(at("recorded"), `${r.steps} ${r.steps === 1 ? "step" : "steps"} done by hand${r.steps >= r.most ? ": no more are kept" : ""}`);
}

function recorder(): void {
  command(at("record-kvctl"), "kvctl lab run by-hand.yaml");
  at("record-anew").addEventListener("click", () => {
    ask("record", {}).then(() => say(at("record-error"), ""), (e: Refused) => say(at("record-error"), e.text));
  });
}

theme();
recorder();
topology.init();
key.init(choose);
customers.init(topology.redraw, () => void replicas.inspect());
timeline.init();
judge.init();
start.init();
const listener: Listener = {
  hello: (anew, now) => {
    say(at("line"), "● live");
    document.body.dataset.live = "yes";
    timeline.hello(anew, now);
    if (anew) at("log").replaceChildren();
  },
  lost: () => {
    say(at("line"), played ? "nobody plays this lesson any more: begin again" : "the server does not answer; what you see is old. Trying again…");
    document.body.dataset.live = "no";
  },
  state: (s) => {
    header(s);
    start.show(s);
    topology.show(s);
    key.show(s);
    customers.show(s);
    replicas.show(s);
    timeline.show(s);
  },
  began: timeline.began,
  ended: (e) => {
    const o = timeline.ended(e);
    if (!o) return;
    wrote(o, e);
    if (played && !isOwn(o.client)) follow(o);
  },
  log: (e: Entry) => {
    timeline.log(e);
    write(e.t, e.text, e.kind === "net" && e.ended ? "healed" : e.kind);
  },
  verdict: judge.verdict,
  charts: judge.charts,
  load: judge.running,
  lessons: (all) => {
    document.body.classList.add("taught");
    start.lessons(all);
  },
  record,
};

// The cluster of a lesson must be started, or joined, before it sends events.
if (played) ask("lesson", { name: played, anew: false }).then(() => listen(listener), (e: Refused) => say(at("line"), e.text));
else listen(listener);
