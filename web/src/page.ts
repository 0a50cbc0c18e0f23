// The page of a cluster: it connects the event stream to the parts of the page. The summary and the log of the
// console are here, too.
import { Began, Ended, Entry, Group, Keyspace, Listener, Recorded, Refused, State, ask, lesson as played, listen } from "./api";
import * as customers from "./customers";
import { at, command, each, h, say } from "./dom";
import * as insidePanel from "./insidepanel";
import * as judge from "./judge";
import * as key from "./key";
import * as measure from "./measure";
import * as replicas from "./replicas";
import { label } from "./sessions";
import * as start from "./start";
import * as timeline from "./timeline";
import * as topology from "./topology";
import * as vectors from "./vectors";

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

// unknownMembers returns the members of a group that may be serving, although they do not respond to the node that
// serves this web UI.
function unknownMembers(g: Group, s: State): string[] {
  return s.from ? s.nodes.filter((n) => n.state === "unreachable" && g.members.includes(n.id)).map((n) => n.id) : [];
}

// servedOn says where a group is available.
function servedOn(g: Group, s: State): string {
  if (g.serving.length === s.nodes.length) return "available on all nodes";
  const unknown = unknownMembers(g, s).join(", ");
  if (g.serving.length === 0) return unknown ? `not available on ${s.from}; unknown on ${unknown}` : "not available";
  return `available on ${g.serving.join(", ")}${unknown ? `; unknown on ${unknown}` : ""}`;
}

// availability says where a keyspace is available, and names its leader or counts its differences.
function availability(k: Keyspace, s: State): string {
  const places = k.groups.map((g) => servedOn(g, s));
  const facts = new Set(places).size === 1 ? [places[0]] : k.groups.slice(0, 4).map((g, i) => `group ${g.shard} ${places[i]}`);
  const atLeast = k.partly || k.groups.some((g) => unknownMembers(g, s).length > 0) ? "at least " : "";
  if (k.groups.length === 1 && k.groups[0]!.leader) facts.push(`leader ${k.groups[0]!.leader}`);
  if (k.differ > 0) facts.push(`replicas differ in ${atLeast}${k.differ} ${k.differ === 1 ? "key" : "keys"}`);
  if (k.conflicts > 0) facts.push(`${atLeast}${k.conflicts} ${k.conflicts === 1 ? "conflict" : "conflicts"}`);
  return facts.join("; ");
}

function summary(s: State): void {
  say(at("name"), `${s.name ? `· ${s.name} ` : ""}· ${s.nodes.length} nodes${s.from ? `, seen from ${s.from}` : ""}`);
  each(at("availability"), s.keyspaces, (k) => k.name, () => h("li", {}, h("span"), " ", h("span")), (el, k) => {
    const whole = k.groups.every((g) => g.serving.length === s.nodes.length);
    el.className = whole ? "whole" : "part";
    say(el.children[0]!, `${whole ? "●" : "◐"} ${k.name} (${k.mode}):`);
    say(el.children[1]!, availability(k, s));
  });
}

function write(t: number, text: string, kind: string): void {
  const list = at("log");
  list.prepend(h("li", { class: kind }, h("time", {}, new Date(t).toLocaleTimeString("en-GB")), " ", text));
  while (list.childElementCount > keep) list.lastElementChild!.remove();
}

const outcomes: Record<string, string> = { ok: "●", fail: "✕", unknown: "◇" };

function wrote(o: Began, e: Ended): void {
  if (o.client.startsWith("load")) return; // shown on the timeline only
  const call = `${o.do} ${o.keyspace}/${o.key}${o.value ? ` = ${o.value}` : ""}${o.level ? ` (${o.level})` : ""}`;
  write(e.t, `${outcomes[e.outcome]} ${label(o.client)}${o.at ? ` at ${o.at}` : ""}: ${call} → ${result(o, e)}`, e.outcome);
}

function result(o: Began, e: Ended): string {
  if (e.outcome !== "ok") return `${e.outcome === "fail" ? "failed" : "outcome unknown"} (${e.code})`;
  return `${o.do === "get" ? e.values?.join(" and ") ?? "no value" : "ok"}${e.node === o.at ? "" : `, served by ${e.node}`}`;
}

// choose shows what the replicas hold of the chosen key.
function choose(): void {
  customers.choose();
  topology.redraw();
  void replicas.inspect();
}

// record shows the length of the recording, which can be saved as an experiment.
function record(r: Recorded): void {
  at("record").hidden = played !== undefined; // a lesson already exists as a file
  at("save").hidden = r.steps === 0;
  say(at("recorded"), `${r.steps} ${r.steps === 1 ? "step" : "steps"} recorded${r.steps >= r.most ? " (the limit)" : ""}`);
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
insidePanel.init();
timeline.init();
measure.init();
start.init();
const listener: Listener = {
  hello: (anew, now) => {
    say(at("line"), "");
    document.body.dataset.live = "yes";
    timeline.hello(anew, now);
    if (anew) at("log").replaceChildren();
  },
  lost: () => {
    say(at("line"), played ? "The cluster of this lesson has stopped. Reload the page." : "The server is not responding, so this page is out of date. Trying again…");
    document.body.dataset.live = "no";
  },
  keysOnly: () => {
    if (at("nodes").childElementCount > 0) location.reload(); // the user has lost the console
    else start.keysOnly();
  },
  state: (s) => {
    vectors.learn(s);
    summary(s);
    start.show(s);
    key.show(s);
    customers.show(s);
    topology.show(s);
    measure.show(s);
    replicas.show(s);
    timeline.show(s);
  },
  began: timeline.began,
  ended: (e) => {
    const o = timeline.ended(e);
    if (o) wrote(o, e);
  },
  log: (e: Entry) => {
    timeline.log(e);
    write(e.t, e.text, e.kind === "net" && e.ended ? "healed" : e.kind);
  },
  verdict: judge.verdict,
  charts: measure.charts,
  load: measure.running,
  lessons: (all) => {
    document.body.classList.add("taught");
    start.lessons(all);
  },
  record,
};

// The cluster of a lesson must be started, or joined, before it sends events.
if (played) ask("lesson", { name: played, anew: false }).then(() => listen(listener), (e: Refused) => say(at("line"), e.text));
else listen(listener);
