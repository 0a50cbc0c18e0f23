// The script of the page on which tests/browser/drawing_test.go tests the drawings.
// It generates clusters and runs from seeds.
import "../src/colors.css";
import "../src/drawing.css";
import { drawDiagram, saveDiagram } from "../src/diagram";
import { h } from "../src/dom";
import { clusterState } from "../src/live";
import { Palette } from "../src/palette";
import { drawPicture } from "../src/picture";
import { valuesOf } from "../src/run";
import { ClusterState, LinkFault, Op, Run } from "../src/run";

const values = ["old", "new", "paid", "tea", "does it scale?", "7", "a value that is much too long for a node", "茶"];
const names = ["Ada", "Bob", "Reader 2", "A client with a very long name"];
const allKeys = ["orders/plan", "carts/ada", "orders/a-key-with-a-long-name"];

class Dice {
  constructor(private seed: number) {}

  below(n: number): number {
    this.seed = (Math.imul(this.seed, 1103515245) + 12345) >>> 0;
    return (this.seed >>> 16) % n;
  }

  pick<T>(items: T[]): T {
    return items[this.below(items.length)];
  }
}

const nodeNames = (n: number) => Array.from({ length: n }, (_, i) => `n${i + 1}`);

function randomLinks(dice: Dice, nodes: string[]): LinkFault[] {
  const pairs = nodes.flatMap((from) => nodes.filter((to) => to !== from).map((to) => ({ from, to })));
  const sideCount = dice.pick([2, 2, 3, 9]);
  const side = new Map(nodes.map((node) => [node, dice.below(sideCount)]));
  return dice.pick<LinkFault[]>([
    [],
    pairs.filter((l) => side.get(l.from) !== side.get(l.to)).map((l) => ({ ...l, cut: true })),
    pairs.filter((l) => side.get(l.from) !== side.get(l.to)).map((l) => ({ ...l, cut: true })),
    pairs.filter((l) => l.from === "n1" || l.to === "n1").map((l) => ({ ...l, slow: true, delay_ms: 80 })),
    pairs.filter(() => dice.below(3) === 0).map((l) => (dice.below(2) ? { ...l, cut: true } : { ...l, slow: true, delay_ms: dice.pick([0, 40, 2000]) })),
  ]);
}

function randomState(dice: Dice, nodes: string[], keys: string[]): ClusterState {
  const held = () => [...new Set(Array.from({ length: dice.pick([0, 1, 1, 1, 1, 2, 3]) }, () => dice.pick(values)))].sort();
  return {
    t: 0,
    nodes: nodes.map((id) => ({ id, down: dice.below(9) === 0, values: Object.fromEntries(keys.map((key) => [key, held()])) })),
    links: randomLinks(dice, nodes),
    keyspaces: [{ name: "orders", mode: "cp", replicas: nodes.slice(0, 5), leaders: [dice.pick(nodes)] }, { name: "carts", mode: "ap", replicas: nodes }],
  };
}

// randomRun returns operations that take from 0 ms to 2 s, with overlaps and long pauses.
function randomRun(dice: Dice): Run {
  const nodes = nodeNames(dice.pick([1, 3, 3, 5, 7]));
  const keys = allKeys.slice(0, dice.pick([1, 1, 2, 3]));
  const run: Run = { nodes, ops: [], messages: [], states: [randomState(dice, nodes, keys)], now: 1 };
  for (let id = 1, count = 1 + dice.below(8); id <= count; id++) {
    const [begin, took, read] = [run.now, dice.pick([0, 1, 160, 2000]), dice.below(2) === 0];
    const op: Op = { id, client: dice.pick(names), node: dice.pick(nodes), do: read ? "get" : "put", key: dice.pick(keys), begin, round_trips: dice.below(3) };
    Object.assign(op, read ? { level: dice.pick(["strong", "read-your-writes"]) } : { value: dice.pick(values), w: dice.pick(["", "majority"]) });
    if (dice.below(8) > 0) Object.assign(op, { end: begin + took, outcome: dice.pick(["ok", "ok", "ok", "fail", "unknown"]), values: read ? values.slice(0, dice.below(3)) : [] });
    run.ops.push(op);
    for (const to of nodes.filter((node) => node !== op.node && op.round_trips > 0)) {
      const lost = dice.below(4) === 0;
      const both = { op: id, kind: read ? "read index" : "write", unawaited: to !== "n2" };
      run.messages.push({ ...both, from: op.node, to, sent: begin, arrived: begin + took / 2, lost, value: op.value });
      if (!lost) run.messages.push({ ...both, from: to, to: op.node, sent: begin + took / 2, arrived: begin + took, reply: true });
    }
    run.now += dice.pick([1, took + 1, took + 1, 60_000]);
    if (dice.below(2) === 0) run.states.push({ ...randomState(dice, nodes, keys), t: run.now - 0.5 });
  }
  run.messages.sort((a, b) => a.sent - b.sent);
  return run;
}

// box adds an element of a size to the page.
function box(width: number, height: number): HTMLElement {
  const el = document.querySelector("main")!.appendChild(h("div"));
  Object.assign(el.style, { width: `${width}px`, height: `${height}px`, display: "inline-block", margin: "6px", verticalAlign: "top" });
  return el;
}

function randomPicture(seed: number, width: number, height: number): void {
  const dice = new Dice(seed);
  const nodes = nodeNames(dice.pick([1, 2, 3, 3, 3, 4, 5, 5, 7, 9, 16]));
  const keys = allKeys.slice(0, dice.pick([0, 1, 1, 1, 2, 3]));
  const clients = names.slice(0, dice.below(5)).map((name) => ({ name, node: dice.pick(nodes) }));
  drawPicture(box(width, height), { state: randomState(dice, nodes, keys), keys, clients, palette: new Palette() });
}

function randomDiagram(seed: number, width: number, height: number): void {
  const dice = new Dice(seed);
  const run = randomRun(dice);
  const until = dice.pick([run.now + 2000, run.now + 2000, dice.pick(run.ops).begin + 0.5]);
  drawDiagram(box(width, height), { run, ops: run.ops.map((op) => op.id), until, marked: [1, 3], palette: new Palette(), clientsOnly: height < 200 });
}

// saved returns the text of the file that saveDiagram offers.
function saved(place: HTMLElement): Promise<string> {
  return new Promise((resolve) => {
    HTMLAnchorElement.prototype.click = function () { void fetch(this.href).then((r) => r.text()).then(resolve); };
    saveDiagram(place, "diagram");
  });
}

const all = (selector: string, f: (el: Element) => unknown) => Array.from(document.querySelectorAll(selector), f).join("; ");

Object.assign(globalThis, { valuesOf, all, box, clusterState, drawDiagram, drawPicture, Palette, randomDiagram, randomPicture, saved });
