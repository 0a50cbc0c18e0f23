// The board of a challenge: the picture, the cards of the clients, and the controls that the challenge allows.
import { Action, Attempt, Challenge, Client } from "./attempt";
import { Card, offer } from "./card";
import { each, h, say, set } from "./dom";
import { Palette } from "./palette";
import { drawPicture } from "./picture";
import { stateAt } from "./run";

// Seat is the card of a client, with the controls that depend on the attempt.
interface Seat { card: Card; node: HTMLSelectElement; key: HTMLSelectElement; put: HTMLElement; shown?: string }

// Tool is a button that acts on the cluster. It is disabled if it has no action.
interface Tool { id: string; text: string; action?: Action }

export class Board {
  readonly element: HTMLElement;
  readonly palette = new Palette();
  private readonly picture = h("div", { id: "task-picture" });
  private readonly tools = h("span", { class: "buttons" });
  private readonly advice = h("span", { class: "advice" });
  private readonly seats = new Map<string, Seat>();
  private selected: string[] = [];
  private attempt?: Attempt;
  private busy = true;

  // perform is called with each action of the student. It must end with a call of show.
  constructor(private readonly challenge: Challenge, private readonly perform: (a: Action) => void) {
    const used = this.allows("put") || this.allows("get") || this.allows("move");
    if (used) for (const c of challenge.clients) this.seats.set(c.name, this.seat(c));
    const cards = used ? [h("div", { class: "cards" }, ...[...this.seats.values()].map((s) => s.card.element))] : [];
    this.element = h("div", { class: "board" }, h("div", { class: "cluster" }, this.picture, h("div", { class: "bar-of-tools" }, this.advice, this.tools)), ...cards);
  }

  private allows(what: Action["do"]): boolean {
    return this.challenge.allow.includes(what);
  }

  private seat({ name, node: home, session }: Client): Seat {
    const { nodes, keys, levels, w: ws } = this.challenge;
    const node = menu("node", `node of ${name}`, this.allows("move") ? nodes : [home]);
    const key = menu("key", `key of ${name}`, keys);
    const level = menu("level", `level of the Get of ${name}`, levels);
    const w = menu("w", `nodes that confirm the Put of ${name}`, ws, "w = ");
    const put = h("button", { type: "button", "data-do": "put", click: () => this.act({ do: "put", client: name, key: key.value, w: w.value || undefined }) }, "Put");
    const get = h("button", { type: "button", "data-do": "get", click: () => this.act({ do: "get", client: name, key: key.value, level: level.value }) }, "Get");
    node.addEventListener("change", () => this.act({ do: "move", client: name, node: node.value }));
    key.addEventListener("change", () => this.draw());
    const heading = [h("span", {}, session ? "with a session, uses " : "uses ", ...choice(node)), ...(keys.length > 1 ? [key] : [])];
    const controls = [...(this.allows("put") ? [h("span", {}, put, ...choice(w))] : []), ...(this.allows("get") ? [h("span", {}, get, ...choice(level))] : [])];
    return { card: new Card(name, this.palette, heading, controls), node, key, put };
  }

  private act(a: Action): void {
    if (this.busy) return this.draw(); // restores a menu that the student has changed
    this.busy = true;
    if (a.do === "put" || a.do === "get") {
      const seat = this.seats.get(a.client)!;
      seat.card.wait(seat.node.value);
      seat.shown = undefined;
    }
    if (a.do === "cut" || a.do === "stop") this.selected = [];
    for (const button of Array.from(this.element.querySelectorAll("button"))) set(button, "aria-disabled", "true");
    this.perform(a);
  }

  // show shows an attempt. While the board is busy, it takes no action.
  show(attempt: Attempt, busy: boolean): void {
    this.attempt = attempt;
    this.busy = busy;
    for (const [name, seat] of this.seats) answer(seat, name, attempt);
    this.draw();
  }

  private draw(): void {
    const a = this.attempt, state = a?.run.states.at(-1);
    if (!a || !state) return;
    const selects = this.allows("cut") || this.allows("stop");
    const select = selects ? (node: string) => this.select(node) : undefined;
    drawPicture(this.picture, { state, keys: this.challenge.keys, clients: a.clients, palette: this.palette, selected: this.selected, select });
    for (const c of a.clients) {
      const seat = this.seats.get(c.name);
      if (!seat) continue;
      seat.node.value = c.node;
      offer(seat.put, a.next_values[seat.key.value] ?? "", this.palette);
      for (const button of Array.from(seat.card.element.querySelectorAll("button"))) set(button, "aria-disabled", String(this.busy));
    }
    say(this.advice, this.allows("choose") ? "Choose a level. The cheapest is on the left." : selects ? "Click nodes to select them." : "");
    this.drawTools(a);
  }

  private select(node: string): void {
    this.selected = this.challenge.nodes.filter((n) => this.selected.includes(n) !== (n === node));
    this.draw();
  }

  private drawTools(a: Attempt): void {
    const click = (id: string) => {
      const action = this.toolsOf(this.attempt!).find((t) => t.id === id)?.action;
      if (action) this.act(action);
    };
    const last = a.actions.at(-1);
    each(this.tools, this.toolsOf(a), (t) => t.id, (t) => h("button", { type: "button", "data-tool": t.id, click: () => click(t.id) }), (button, t) => {
      say(button, t.text);
      set(button, "aria-disabled", String(this.busy || !t.action));
      if (t.action?.do === "choose") set(button, "aria-pressed", String(last?.do === "choose" && last.level === t.action.level));
    });
  }

  private toolsOf(a: Attempt): Tool[] {
    const { nodes, levels } = this.challenge, some = this.selected, [node = ""] = some;
    if (this.allows("choose")) return levels.map((level) => ({ id: `choose ${level}`, text: level, action: { do: "choose", level } }));
    const canCut = some.length > 0 && some.length < nodes.length, canStop = some.length === 1 && !a.stopped.includes(node);
    const all: [Action["do"], Tool][] = [
      ["cut", { id: "cut", text: `✂ Cut off ${canCut ? some.join(", ") : "nodes"}`, action: canCut ? { do: "cut", nodes: some } : undefined }],
      ["heal", { id: "heal", text: "Heal the network", action: a.cut.length > 0 ? { do: "heal" } : undefined }],
      ["stop", { id: "stop", text: `Stop ${canStop ? node : "a node"}`, action: canStop ? { do: "stop", node } : undefined }],
      ...a.stopped.map((node): [Action["do"], Tool] => ["start", { id: `start ${node}`, text: `Start ${node}`, action: { do: "start", node } }]),
    ];
    return all.filter(([what]) => this.allows(what)).map(([, tool]) => tool);
  }
}

const menu = (name: string, label: string, values: string[], prefix = "") =>
  h("select", { name, "aria-label": label }, ...values.map((value) => h("option", { value }, prefix + value)));

// choice returns a menu, or only its text if there is nothing to choose.
const choice = (select: HTMLSelectElement) => (select.length > 1 ? [select] : Array.from(select.options, (o) => o.text));

// answer shows the last operation of a client on its card, unless the card shows it already.
function answer(seat: Seat, client: string, a: Attempt): void {
  const op = a.run.ops.filter((o) => o.client === client && o.end).at(-1), id = `${a.id} ${op?.id}`;
  if (seat.shown === id) return;
  seat.shown = id;
  if (op) seat.card.show({ ...op, ms: op.end! - op.begin }, stateAt(a.run, op.end!));
  else seat.card.clear();
}
