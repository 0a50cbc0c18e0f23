// What each replica holds of the chosen key, side by side.
import { each, h, say, set } from "../dom";
import { Preview, drawPreview } from "./value";

export interface Replica { node: string; state: "same" | "behind" | "differs" | "unreachable"; why?: string; revision?: number; written?: number; preview: Preview }

const previewBytes = 60; // of a value on a card
const marks = { same: "● same", behind: "◐ behind", differs: "◐ differs", unreachable: "✕ unreachable" };

const summary = h("p", { id: "key-agreement", role: "status" });
const cards = h("div", { id: "key-replicas" });

export const element = h("div", {}, h("div", { class: "heading" }, h("h3", {}, "Replicas"), summary), cards);

// draw shows the replicas. at is the node whose value the page shows, and choose selects another one.
export function draw(replicas: Replica[], at: string, choose: (node: string) => void): void {
  const card = (r: Replica) => h("button", { type: "button", click: () => choose(r.node) });
  each(cards, replicas, (r) => r.node, card, (el, r) => {
    set(el, "data-state", r.state);
    set(el, "aria-pressed", String(r.node === at));
    set(el, "aria-disabled", String(r.state === "unreachable"));
    set(el, "title", r.why ?? `Show the whole value at ${r.node}`);
    const held = r.state === "unreachable" ? [] : r.preview.count === 0 ? [h("em", {}, "no value")] : drawPreview(r.preview, previewBytes);
    const when = r.revision ? `revision ${r.revision}` : r.written ? `written ${new Date(r.written).toLocaleString("sv-SE")}` : "";
    const content = h("span", {}, h("span", { class: "state" }, h("strong", {}, r.node), " ", marks[r.state]), ...held, h("small", {}, when));
    if (!content.isEqualNode(el.firstChild)) el.replaceChildren(content); // a click is lost if its target is replaced
  });
  summary.className = replicas.every((r) => r.state === "same") ? "soft" : "partial";
  say(summary, agreement(replicas, at));
}

function agreement(replicas: Replica[], at: string): string {
  const sentence = (state: Replica["state"], one: string, many: string) => {
    const nodes = replicas.filter((r) => r.state === state).map((r) => r.node);
    return nodes.length === 0 ? [] : [`${nodes.join(", ")} ${nodes.length === 1 ? one : many}.`];
  };
  const found = [
    ...sentence("behind", "is behind", "are behind"),
    ...sentence("differs", `differs from ${at}`, `differ from ${at}`),
    ...sentence("unreachable", "cannot be reached, and may have a different value", "cannot be reached, and may have a different value"),
  ];
  return found.join(" ") || (replicas.length === 1 ? "There is only one replica." : `All ${replicas.length} are in sync.`);
}
