// The nodes and their links, as a picture and as tables, with the controls that change them.
import { KeyView, NodeState, Refused, State, ask } from "./api";
import { palette } from "./answer";
import { clients } from "./customers";
import { at, command, duration, each, h, options, quote, say, tells } from "./dom";
import { key, keyspace } from "./key";
import { clusterState } from "./live";
import { drawPicture } from "./picture";
import { vector } from "./vectors";

let state: State | undefined;
let held: KeyView[] = []; // the values of the chosen key, once the replicas have answered
const selected = new Set<string>(); // one side of the next partition

export function init(): void {
  at("partition").addEventListener("submit", (e) => { e.preventDefault(); void links({ do: "partition", what: spec() }); });
  at("heal").addEventListener("click", () => void links({ do: "heal", what: "" }));
  at("link").addEventListener("submit", (e) => { e.preventDefault(); void links(oneLink()); });
  at("link").addEventListener("input", () => { at("link-ms").parentElement!.hidden = oneLink().do !== "delay"; tell(linkCommand()); });
  at("link-ms").parentElement!.hidden = true;
  const cluster = at("cluster-kvctl");
  tells(at("cut-off"), cluster, partitionCommand);
  tells(at("heal"), cluster, () => "kvctl net heal");
  for (const el of Array.from(at("link").querySelectorAll("select, button"))) tells(el, cluster, linkCommand);
  at<HTMLDetailsElement>("parts").open = matchMedia("(min-width: 861px)").matches;
}

export function show(s: State): void {
  const first = state === undefined, names = s.nodes.map((n): [string, string] => [n.id, n.id]);
  state = s;
  options(at("link-from"), names);
  options(at("link-to"), names);
  if (first) {
    for (const n of s.nodes.slice(0, Math.floor(s.nodes.length / 2))) selected.add(n.id);
    if (names.length > 1) at<HTMLSelectElement>("link-to").selectedIndex = 1;
    tell(partitionCommand());
  }
  explain(s);
  for (const id of ["partition", "link"]) at(id).hidden = cannot("links");
  rows(s);
  redraw();
  say(at("net"), s.links);
  at("net").className = s.net ? "cut" : "";
  replicas(s);
}

// showKey shows the values that the replicas hold.
export function showKey(view: KeyView): void {
  held = [view];
  redraw();
}

// redraw draws the picture, and names the selected nodes on the button that cuts them off.
export function redraw(): void {
  if (!state) return;
  const choice = cannot("links") ? {} : { selected: side(true), select };
  drawPicture(at("map"), { state: clusterState(state, held), keys: [`${keyspace()}/${key()}`], clients: clients(), palette, ...choice });
  const possible = side(true).length > 0 && side(false).length > 0;
  at<HTMLButtonElement>("cut-off").disabled = !possible;
  say(at("cut-off"), possible ? `Cut off ${side(true).join(", ")}` : "Select some of the nodes");
}

function select(node: string): void {
  if (!selected.delete(node)) selected.add(node);
  tell(partitionCommand());
  redraw();
}

// explain says how to use this section, or why it cannot inject faults.
function explain(s: State): void {
  const view = s.from ? `This is the view of ${s.from}. It cannot tell a stopped node from a partitioned one.` : "Each node shows its value of the chosen key.";
  say(at("topology-hint"), cannot("links") ? view : `${view} Click nodes to select them.${s.from ? ` Only the links of ${s.from} are changed.` : ""}`);
  say(at("typed"), s.from ? "You can type this command in a terminal that has access to this cluster." : "You can type this command at the prompt of kvctl demo.");
  say(at("cannot"), cannot("links") ? `Faults cannot be injected: ${s.cannot?.["links"]}.` : "");
}

// grouped joins the names that have the same reason.
function grouped(pairs: [name: string, reason: string][]): [names: string, reason: string][] {
  return [...new Set(pairs.map(([, reason]) => reason))].map((reason) => [pairs.filter(([, r]) => r === reason).map(([name]) => name).join(", "), reason]);
}

// groups returns the groups of all keyspaces, with names for display.
const groups = (s: State) => s.keyspaces.flatMap((k) => k.groups.map((g) => ({ ...g, name: k.groups.length > 1 ? `${k.name} group ${g.shard}` : k.name })));

// replicas shows the role, term, and revision or version vector of each replica.
function replicas(s: State): void {
  const all = groups(s).flatMap((g) => g.replicas.map((r) => ({ r, name: `${g.name} at ${r.node}` })));
  each(at("groups"), all.slice(0, 60), (x) => x.name, (x) => h("tr", {}, h("th", { scope: "row" }, x.name), h("td"), h("td")), (el, { r }) => {
    say(el.children[1]!, `${r.role}${r.term ? `, term ${r.term}` : ""}`);
    say(el.children[2]!, r.vector ? vector(r.vector) : r.revision ? `revision ${r.revision}` : "no writes yet");
  });
}

const cannot = (what: string) => state?.cannot?.[what] !== undefined;

const marks: Record<string, string> = { ready: "●", waiting: "◐", unreachable: "○" };

function rows(s: State): void {
  each(at("nodes"), s.nodes, (n) => n.id, row, (el, n) => {
    const leads = groups(s).filter((g) => g.leader === n.id).map((g) => g.name).join(", ");
    const clock = n.skew_ms ? `, clock ${n.skew_ms > 0 ? "+" : "−"}${duration(Math.abs(n.skew_ms))}` : "";
    say(el.children[1]!, `${marks[n.state] ?? "?"}\u00a0${n.state}${leads ? `, ★\u00a0leader of ${leads}` : ""}${clock}`);
    el.children[1]!.className = n.state;
    for (const b of Array.from(el.querySelectorAll<HTMLButtonElement>("button[data-do]"))) b.hidden = !offered(b.dataset["do"]!, n);
  });
  const reasons = s.nodes.flatMap((n) => (n.reasons ?? []).map((r): [string, string] => [n.id, r]));
  say(at("reasons"), grouped(reasons).map(([nodes, reason]) => `${nodes}: ${reason}.`).join(" "));
}

function offered(what: string, n: NodeState): boolean {
  if (cannot(what === "isolate" ? "links" : what === "right" ? "skew" : what)) return false;
  const gone = n.state === "unreachable";
  if (what === "skew" || what === "right") return !gone && (what === "right") === Boolean(n.skew_ms);
  return what === "isolate" || (what === "restart" || what === "resume") === gone;
}

function row(n: NodeState): Element {
  const button = (what: string, text: string, label: string, kvctl: string, press: () => Promise<void>) => {
    const b = h("button", { type: "button", class: "quiet", "data-do": what, "aria-label": `${label} ${n.id}`, click: () => void press() }, text);
    tells(b, at("cluster-kvctl"), () => `kvctl ${kvctl}`);
    return b;
  };
  const turn = (what: string, text: string) => button(what, text, text, `node ${what} ${n.id}`, () => attempt(ask("node", { do: what, node: n.id })));
  const skew = (what: string, text: string, ms: number) => button(what, text, `${text} at`, `net skew ${n.id} ${ms ? `+${ms / 1000}s` : "0s"}`, () => attempt(ask("node", { do: "skew", node: n.id, skew_ms: ms })));
  return h("tr", {}, h("th", { scope: "row" }, n.id), h("td"),
    h("td", {}, turn("kill", "Kill"), turn("restart", "Restart"), turn("pause", "Pause"), turn("resume", "Resume"),
      button("isolate", "Isolate", "Isolate", `net isolate ${n.id}`, () => links({ do: "isolate", what: n.id })),
      skew("skew", "Clock +30 s", 30000), skew("right", "Reset clock", 0)));
}

type LinkChange = { do: string; what: string; delay_ms?: number };

// side returns the nodes that are selected, or those that are not.
const side = (isSelected: boolean) => (state?.nodes ?? []).map((n) => n.id).filter((id) => selected.has(id) === isSelected);

const spec = () => `${side(true).join(",")}|${side(false).join(",")}`;
const partitionCommand = () => `kvctl net partition ${quote(spec())}`;

function oneLink(): LinkChange {
  const from = at<HTMLSelectElement>("link-from").value, to = at<HTMLSelectElement>("link-to").value;
  const what = at<HTMLSelectElement>("link-do").value;
  if (what === "cut") return { do: "cut", what: `${from}->${to}` };
  if (what === "delay") return { do: "delay", what: `${from}<->${to}`, delay_ms: Number(at<HTMLInputElement>("link-ms").value) };
  return { do: what === "heal" ? "heal" : "cut", what: `${from}<->${to}` };
}

function linkCommand(): string {
  const l = oneLink();
  return `kvctl net ${l.do} ${quote(l.what)}${l.do === "delay" ? ` ${l.delay_ms}ms` : ""}`;
}

// tell shows the kvctl command of a change.
const tell = (text: string) => command(at("cluster-kvctl"), text);

async function attempt(request: Promise<unknown>): Promise<void> {
  try {
    await request;
    say(at("change-error"), "");
  } catch (e) {
    say(at("change-error"), (e as Refused).text);
  }
}

const links = (change: LinkChange) => attempt(ask("links", change));
