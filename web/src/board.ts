// The board of a challenge: the picture, the cards of the clients, and the controls that the challenge allows.
import { Action, Attempt, Challenge } from "./attempt";
import { Card, offer } from "./card";
import { h, say, set } from "./dom";
import { Palette } from "./palette";
import { drawPicture } from "./picture";
import { stateAt } from "./run";

export class Board {
  readonly element: HTMLElement;
  readonly palette = new Palette();
  private readonly picture = h("div", { id: "task-picture" });
  private readonly updates: ((a: Attempt) => void)[] = []; // each shows an attempt in one control
  private attempt?: Attempt;
  private busy = true;

  // perform is called with each action of the student. The board is busy until the next call of show.
  constructor(private readonly challenge: Challenge, private readonly perform: (a: Action) => void) {
    const usesClients = this.allows("put") || this.allows("get") || this.allows("move");
    const cards = usesClients ? [h("div", { class: "cards" }, ...challenge.clients.map((c) => this.card(c.name)))] : [];
    this.element = h("div", { class: "board" }, h("div", { class: "cluster" }, this.picture, h("div", { class: "bar-of-tools" }, ...this.tools())), ...cards);
  }

  // show shows an attempt. While the board is busy, it takes no action.
  show(attempt: Attempt, busy: boolean): void {
    this.attempt = attempt;
    this.setBusy(busy);
    const state = attempt.run.states.at(-1);
    if (state) drawPicture(this.picture, { state, keys: this.challenge.keys, clients: attempt.clients, palette: this.palette });
    for (const update of this.updates) update(attempt);
  }

  private allows(what: Action["do"]): boolean {
    return this.challenge.allow.includes(what);
  }

  private setBusy(busy: boolean): void {
    this.busy = busy;
    for (const button of Array.from(this.element.querySelectorAll("button"))) set(button, "aria-disabled", String(busy));
  }

  private act(a: Action): void {
    this.setBusy(true);
    this.perform(a);
  }

  // button returns a button that calls click unless the board is busy. It stays enabled, to keep the focus.
  private button(id: string, text: string, click: () => void): HTMLElement {
    return h("button", { type: "button", "data-do": id, "aria-disabled": "true", click: () => { if (!this.busy) click(); } }, text);
  }

  // option returns a button for one of several states. It is pressed while inForce is true.
  private option(id: string, text: string, action: Action, inForce: (a: Attempt) => boolean): HTMLElement {
    const button = this.button(id, text, () => { if (!inForce(this.attempt!)) this.act(action); });
    this.updates.push((a) => set(button, "aria-pressed", String(inForce(a))));
    return button;
  }

  // tools returns the controls of the whole cluster.
  private tools(): (Node | string)[] {
    const { nodes, levels } = this.challenge;
    if (this.allows("choose")) {
      const choose = (level: string) => this.option(`choose ${level}`, level, { do: "choose", level }, (a) => a.actions.some((done) => done.do === "choose" && done.level === level));
      return [h("span", {}, "Choose a consistency level. The cheapest is first."), ...levels.map(choose)];
    }
    const cut = (node: string) => this.option(`cut ${node}`, `✂ Cut off ${node}`, { do: "cut", nodes: [node] }, (a) => a.cut.includes(node));
    const heal = this.button("heal", "Heal the network", () => { if (this.attempt!.cut.length > 0) this.act({ do: "heal" }); });
    this.updates.push((a) => set(heal, "aria-disabled", String(this.busy || a.cut.length === 0)));
    return [...(this.allows("cut") ? nodes.map(cut) : []), ...(this.allows("heal") ? [heal] : [])];
  }

  private card(client: string): HTMLElement {
    const { keys, levels, w: ws } = this.challenge;
    const key = menu("key", "Key", keys), level = menu("level", "Read level", levels), w = menu("w", "Write quorum", ws, "w = ");
    let shown = ""; // identifies the operation on the card
    const operate = (action: Action) => {
      shown = "";
      card.wait(nodeOf(this.attempt!, client));
      this.act(action);
    };
    const put = this.button("put", "Put", () => operate({ do: "put", client, key: key.value, w: w.value || undefined }));
    const get = this.button("get", "Get", () => operate({ do: "get", client, key: key.value, level: level.value }));
    const controls = [...(this.allows("put") ? [h("span", {}, put, ...choice(w))] : []), ...(this.allows("get") ? [h("span", {}, get, ...choice(level))] : [])];
    const card = new Card(client, this.palette, ["uses", ...this.nodeControls(client), ...(keys.length > 1 ? [key] : [])], controls);
    const update = (a: Attempt) => {
      offer(put, a.next_values[key.value] ?? "", this.palette);
      const op = a.run.ops.filter((o) => o.client === client && o.outcome).at(-1), id = `${a.id} ${op?.id}`;
      if (shown === id) return;
      shown = id;
      if (op) card.show({ ...op, ms: (op.end ?? op.begin) - op.begin }, stateAt(a.run, op.end ?? op.begin));
      else card.clear();
    };
    key.addEventListener("change", () => { if (!this.busy) update(this.attempt!); });
    this.updates.push(update);
    return card.element;
  }

  // nodeControls returns the buttons that move a client, or the name of its node if it cannot move.
  private nodeControls(client: string): HTMLElement[] {
    if (this.allows("move")) return this.challenge.nodes.map((node) => this.option(`move ${node}`, node, { do: "move", client, node }, (a) => nodeOf(a, client) === node));
    const name = h("span");
    this.updates.push((a) => say(name, nodeOf(a, client)));
    return [name];
  }
}

const nodeOf = (a: Attempt, client: string) => a.clients.find((c) => c.name === client)?.node ?? "";

const menu = (name: string, label: string, values: string[], prefix = "") =>
  h("select", { name, "aria-label": label }, ...values.map((value) => h("option", { value }, prefix + value)));

// choice returns a menu, or only its text if there is nothing to choose.
const choice = (select: HTMLSelectElement) => (select.length > 1 ? [select] : Array.from(select.options, (o) => o.text));
