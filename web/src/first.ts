// The first screen: two clients use one key of the cluster, on cp or on ap, and one button cuts the network.
import { palette } from "./answer";
import { KeyView, Keyspace, Refused, Reply, State, ask } from "./api";
import { Card, offer } from "./card";
import { each, h, say } from "./dom";
import { Mode, guide } from "./guide";
import { separated, side } from "./links";
import { clusterState } from "./live";
import { drawPicture } from "./picture";
import { Operation, Session, begin, firstKey as key, inTurn, people, person, replace, send } from "./sessions";

const keyspaces: Record<Mode, string> = { cp: "orders", ap: "carts" }; // as in kvctl demo
const dishes = ["pizza", "soup", "rice", "taco", "curry", "fish", "stew", "eggs", "pasta", "salad"]; // the console puts other values
const maxChoices = 3; // values of a conflict that have a button
const retryMS = 1500; // pause before a replica that did not answer is asked again

interface Client {
  session: Session;
  node: string;
  next: number; // number of the dish that it puts next; one client has the even numbers
  outcome?: string; // of its last put since the network or the mode changed
  card: Card;
  put: HTMLElement;
  where: HTMLElement;
}

let state: State | undefined;
let held: KeyView | undefined; // the key at each replica
let mode: Mode = "cp";
const tried = new Set<Mode>();

const clients = [newClient(people[0], 0), newClient(people[1], 1)] as const;
const network = h("button", { type: "button", id: "first-network", click: () => void cutOrHeal() });
const fact = h("span"), next = h("strong"), choices = h("span", { class: "keep" });
const line = h("div", { id: "first-guide", class: "banner", tabindex: -1 }, h("p", { role: "status" }, fact, " ", next), choices);
const problem = h("p", { class: "error", role: "alert" });
const picture = h("div", { id: "first-picture" });

export const view = h("div", { id: "first", class: "view", role: "main", hidden: true },
  h("h1", { tabindex: -1 }, "CAP: in a network partition, a database can stay consistent or available, but not both."),
  h("div", { class: "bar-of-tools" }, h("div", { class: "modes", role: "radiogroup", "aria-label": "Mode" }, radio("cp", "stay consistent"), radio("ap", "stay available")), network),
  h("p", { class: "error offline", role: "alert" }, "The server is not responding. This view is out of date."),
  problem, line, picture, h("div", { class: "cards" }, ...clients.map((c) => c.card.element)));

function newClient(name: string, next: number): Client {
  const put = h("button", { type: "button", "data-do": "put", click: () => void operate(c, "put") });
  const get = h("button", { type: "button", "data-do": "get", click: () => void operate(c, "get") }, "Get");
  const where = h("span");
  const c: Client = { session: person(name), node: "", next, card: new Card(name, palette, [where], [put, get]), put, where };
  return c;
}

function radio(value: Mode, meaning: string): Element {
  const input = h("input", { type: "radio", name: "first-mode", id: `first-${value}`, checked: value === mode, change: () => choose(value) });
  return h("label", {}, input, h("strong", {}, value), ` ${meaning}`);
}

// dish returns the value with a number. All values differ, because the checkers tell writes apart by them.
const dish = (n: number) => dishes[n % dishes.length]! + (n < dishes.length ? "" : Math.floor(n / dishes.length) + 1);

// numberOf is the inverse of dish. It returns -1 for other values.
function numberOf(value: string): number {
  const [, name = "", round] = /^([a-z]+)([1-9]\d{0,5})?$/.exec(value) ?? [];
  return dishes.includes(name) ? dishes.indexOf(name) + dishes.length * (Number(round ?? 1) - 1) : -1;
}

const keyspace = (s: State, m = mode): Keyspace | undefined => s.keyspaces.find((k) => k.name === keyspaces[m] && k.mode === m);
const isCut = (s: State) => s.rules.some((r) => r.action !== "pass");
const replicas = () => held?.replicas.filter((r) => r.answers).map((r) => ({ node: r.node, values: r.values.map((v) => v.text).sort() })) ?? [];

export function open(): void {
  draw();
  void inspect();
}

export function show(s: State): void {
  if (state?.net !== s.net) for (const c of clients) c.outcome = undefined;
  state = s;
  // The clients use the first and the last node, on different sides if there are several.
  const nodes = s.nodes.map((n) => n.id), far = nodes.filter((n) => separated(s, nodes[0]!, n));
  move(clients[0], nodes[0]);
  move(clients[1], far.at(-1) ?? nodes.at(-1));
  open();
}

function move(c: Client, node = c.node): void {
  if (node === c.node) return;
  if (c.node) forget(c);
  c.node = node;
}

// forget begins a new session, so that a client does not wait for values from another node or keyspace.
function forget(c: Client): void {
  begin(c.session);
  c.outcome = undefined;
  c.card.clear();
}

function choose(m: Mode): void {
  mode = m;
  held = undefined;
  clients.forEach(forget);
  open();
}

let inspecting = false, outdated = false, retry = 0;

// inspect reads the key at each replica, one request at a time, and draws the result.
async function inspect(): Promise<void> {
  outdated = inspecting;
  if (inspecting || view.hidden || !state || !keyspace(state)) return;
  clearTimeout(retry);
  inspecting = true;
  const answer = await ask<KeyView>("key", { keyspace: keyspaces[mode], key }).catch(() => undefined);
  inspecting = false;
  if (answer?.keyspace === keyspaces[mode]) held = answer;
  draw();
  if (outdated) void inspect();
  else if (!answer?.replicas.every((r) => r.answers)) retry = setTimeout(() => void inspect(), retryMS);
}

function draw(): void {
  if (!state || view.hidden) return;
  const exists = keyspace(state) !== undefined;
  if (!exists) held = undefined;
  const used = replicas().flatMap((r) => r.values.map(numberOf));
  for (const c of clients) {
    c.next = Math.max(c.next, ...used.filter((n) => n % 2 === c.next % 2).map((n) => n + 2)); // the page may have been reloaded
    offer(c.put, dish(c.next), palette);
    say(c.where, `uses ${c.node}`);
  }
  say(network, isCut(state) ? "Heal the network" : "✂ Partition the network");
  const empty = replicas().every((r) => r.values.length === 0); // then the first step is a put
  network.className = isCut(state) || empty ? "" : "main";
  clients[0].put.classList.toggle("main", empty);
  network.hidden = state.cannot?.["links"] !== undefined;
  const shown = clients.map((c) => ({ name: c.session.name, node: c.node }));
  drawPicture(picture, { state: clusterState(state, held ? [held] : []), keys: [`${keyspaces[mode]}/${key}`], clients: shown, palette });
  if (exists) advise(state);
  else tell(`This cluster has no ${mode} keyspace “${keyspaces[mode]}”.`, `Create it: keyspace create ${keyspaces[mode]} --mode ${mode}${mode === "ap" ? " --conflict siblings" : ""}`);
}

// advise shows a conflict if a replica has one, and otherwise the next step.
function advise(s: State): void {
  const all = replicas(), conflict = all.find((r) => r.values.length > 1);
  if (conflict && !isCut(s)) return tell("Conflict: neither write saw the other, so the nodes keep both values.", "Choose one:", conflict);
  const majority = s.nodes.map((n) => side(s, n.id)).find((nodes) => 2 * nodes.length > s.nodes.length);
  tell(...guide({
    mode, tried, cut: isCut(s), separated: separated(s, clients[0].node, clients[1].node),
    silent: s.nodes.find((n) => n.state === "unreachable" && clients.some((c) => c.node === n.id))?.id,
    electing: mode === "cp" && majority !== undefined && keyspace(s)!.groups.some((g) => !majority.includes(g.leader ?? "")),
    hasValue: all.some((r) => r.values.length > 0), agree: new Set(all.map((r) => JSON.stringify(r.values))).size === 1,
    puts: clients.map((c) => ({ client: c.session.name, outcome: c.outcome })),
  }));
}

function tell(what: string, step: string, conflict?: { node: string; values: string[] }): void {
  say(fact, what);
  say(next, step);
  line.classList.toggle("conflict", conflict !== undefined);
  if (!conflict && choices.contains(document.activeElement)) line.focus();
  each(choices, conflict?.values.slice(0, maxChoices) ?? [], (value) => `${conflict!.node} ${value}`,
    (value) => h("button", { type: "button", click: () => void resolve(conflict!.node, value) }, "Keep ", palette.chip(value)));
}

// cutOrHeal heals the network if a link is cut. Otherwise it cuts off a minority with one of the clients.
// The leader stays with the majority, so that the student does not wait for an election.
async function cutOrHeal(): Promise<void> {
  if (!state) return;
  const nodes = state.nodes.map((n) => n.id), size = Math.max(1, Math.floor((nodes.length - 1) / 2));
  const at = nodes.slice(0, size).includes(keyspace(state, "cp")?.groups[0]?.leader ?? "") ? nodes.length - size : size;
  const change = isCut(state) ? { do: "heal", what: "" } : { do: "partition", what: `${nodes.slice(0, at)}|${nodes.slice(at)}` };
  for (const c of clients) c.card.clear();
  await report(ask("links", change));
}

// report shows why a request has failed.
async function report(request: Promise<unknown>): Promise<void> {
  say(problem, await request.then(() => "", (e: Refused) => e.text));
}

const operation = (what: "get" | "put", at: string, value: string): Operation => ({ do: what, at, keyspace: keyspaces[mode], key, value, level: "", blind: false });

// overwrite performs a put on ap that replaces all values that the node holds now.
async function overwrite(session: Session, o: Operation): Promise<Reply> {
  const read = await send(session, { ...o, do: "get", value: "" });
  return read.outcome === "ok" ? replace(session, o) : read;
}

async function operate(c: Client, what: "get" | "put"): Promise<void> {
  const o = operation(what, c.node, what === "put" ? dish(c.next) : ""), perform = what === "put" && mode === "ap" ? overwrite : send;
  const number = c.session.number, current = () => c.session.number === number;
  if (what === "put") c.next += 2;
  draw();
  try {
    const reply = await inTurn(c.session, async () => {
      if (!current()) return undefined;
      c.card.wait(o.at);
      return perform(c.session, o);
    });
    if (reply && current()) answered(c, o, reply);
  } catch (e) {
    if (current()) c.card.fail((e as Refused).text);
  }
  open();
}

function answered(c: Client, o: Operation, reply: Reply): void {
  const outcome = reply.outcome as "ok" | "fail" | "unknown", values = reply.values.map((v) => v.text);
  c.card.show({ do: o.do, node: o.at, key: `${o.keyspace}/${o.key}`, value: o.value, outcome, code: reply.error?.code, values, ms: reply.took_ms }, clusterState(state!, []));
  if (o.do === "put") c.outcome = outcome;
  if (isCut(state!) && clients.every((other) => other.outcome)) tried.add(mode);
}

const student = person("You");

// resolve replaces the values of a conflict with one of them.
async function resolve(node: string, value: string): Promise<void> {
  const o = operation("put", node, value);
  await report(inTurn(student, async () => {
    begin(student);
    const reply = await overwrite(student, o);
    if (reply.error) throw new Refused(reply.error);
  }));
  open();
}
