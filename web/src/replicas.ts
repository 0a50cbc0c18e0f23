// The values of the chosen key at each replica, and the resolution of conflicts.
import { KeyView, Refused, State, View, ask } from "./api";
import { shown } from "./answer";
import { at, command, each, h, operand, quote, say, tells } from "./dom";
import { key, keyspace, space } from "./key";
import { inTurn, person, replace, send } from "./sessions";
import { showKey } from "./topology";
import { vector } from "./vectors";

const shop = person("Shop");

// inspection is a request for what each replica holds. While it runs, no second one for the same key
// is sent: under load the answers would never catch up with the changes.
interface Inspection { id: string; repeat: boolean }
let running: Inspection | undefined;
let timer = 0;
let looked = "";

// show reads the replicas again if their contents may have changed.
export function show(s: State): void {
  const now = JSON.stringify([space()?.groups.map((g) => g.replicas.map((r) => [r.node, r.vector, r.revision])), s.net, s.nodes, s.actors]);
  if (now === looked) return;
  looked = now;
  void inspect();
}

export async function inspect(): Promise<void> {
  const asked = { keyspace: keyspace(), key: key() }, id = JSON.stringify(asked);
  if (!asked.keyspace || !asked.key) return;
  if (running?.id === id) {
    running.repeat = true;
    return;
  }
  const own: Inspection = running = { id, repeat: false };
  let view: KeyView;
  try {
    view = await ask<KeyView>("key", asked);
  } catch (e) {
    if (running === own) {
      at("replicas").replaceChildren(h("tr", {}, h("td", { colspan: 3 }, (e as Error).message)));
      inspected(own, false);
    }
    return;
  }
  if (running !== own) return; // another key was chosen
  draw(view);
  showKey(view);
  conflict(view);
  inspected(own, view.replicas.length > 0 && view.replicas.every((r) => r.answers));
}

// inspected ends an inspection. The next one follows at once if something has changed meanwhile, and
// after 1.5 seconds if this one was incomplete.
function inspected(own: Inspection, complete: boolean): void {
  running = undefined;
  clearTimeout(timer);
  if (own.repeat) void inspect();
  else if (!complete) timer = setTimeout(() => void inspect(), 1500);
}

function draw(view: KeyView): void {
  const body = at("replicas");
  each(body, view.replicas, (r) => r.node, (r) => h("tr", {}, h("th", { scope: "row" }, r.node), h("td"), h("td")), (el, r) => {
    const held = r.siblings && r.siblings.length > r.values.length ? r.siblings : r.values;
    el.children[1]!.replaceChildren(...(!r.answers ? [h("em", { title: r.why ?? "" }, "not responding")] : held.length === 0 ? [h("em", {}, "no value")] : held.map((v) => h("div", {}, shown(v)))));
    say(el.children[2]!, version(r));
  });
  for (const el of Array.from(body.children)) if (!el.hasAttribute("data-key")) el.remove();
}

function version(r: View): string {
  if (r.siblings) return vector(r.siblings.map((s) => s.dot).join(","));
  return r.revision ? `revision ${r.revision}${r.version ? ` (write ${r.version} to this key)` : ""}` : "";
}

// conflict offers to replace all siblings with one value if a replica holds several.
function conflict(view: KeyView): void {
  const number = (r: View) => r.siblings?.length ?? 0;
  const most = view.replicas.reduce((a, b) => (number(b) > number(a) ? b : a), view.replicas[0]!), siblings = most?.siblings ?? [];
  const box = at("resolve");
  if (view.mode !== "ap" || view.conflict !== "siblings" || siblings.length < 2) {
    if (box.contains(document.activeElement)) at("parts").querySelector("summary")!.focus();
    if (box.childElementCount > 0) box.replaceChildren();
    return;
  }
  const id = JSON.stringify([view.keyspace, view.key, siblings.map((s) => s.dot)]);
  if (box.dataset.key === id && box.childElementCount > 0) return; // keep the elements, because one may have the focus
  box.dataset.key = id;
  const texts = siblings.filter((s) => !s.clipped && !s.binary).map((s) => s.text);
  const merged = h("input", { id: "merged", value: texts.join("+").slice(0, 200), autocomplete: "off" });
  const place = h("span", { class: "kvctl" }), kvctl = (to: string) => `kvctl conflicts resolve ${quote(`${view.keyspace}/${view.key}`)} ${operand(to)}`;
  const button = (attributes: object, text: string, to: () => string) => {
    const b = h("button", { type: "button", ...attributes, click: () => void resolve(view, most.node, to()) }, text);
    tells(b, place, () => kvctl(to()));
    return b;
  };
  merged.addEventListener("input", () => command(place, kvctl(merged.value)));
  box.replaceChildren(
    h("h3", {}, `Conflict: ${siblings.length} values`),
    h("p", {}, "The writers did not see each other's values, so the store keeps all of them. Choose the value that should stay."),
    h("div", { class: "row" }, ...texts.map((text) => button({ class: "keep" }, `Keep ${text.slice(0, 30)}`, () => text)),
      h("label", {}, "or ", merged), button({ id: "merge", class: "main" }, "Write this value", () => merged.value)),
    h("p", { class: "error", id: "resolve-error", role: "alert" }), place);
  command(place, kvctl(merged.value));
}

// resolve reads the key at a node that has the conflict, and replaces exactly the values that it read.
async function resolve(view: KeyView, node: string, to: string): Promise<void> {
  const o = { at: node, keyspace: view.keyspace, key: view.key, value: "", level: "", blind: false };
  let problem = "";
  try {
    const reply = await inTurn(shop, async () => {
      const read = await send(shop, { ...o, do: "get" });
      return read.outcome === "ok" ? replace(shop, { ...o, do: "put", value: to }) : read;
    });
    problem = reply.error?.message ?? "";
  } catch (e) {
    problem = (e as Refused).text;
  }
  const place = document.getElementById("resolve-error");
  if (place) say(place, problem);
  void inspect();
}
