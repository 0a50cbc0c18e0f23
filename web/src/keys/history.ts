// The changes of the chosen key that the cluster still has.
import { h, say } from "../dom";
import { Follower } from "./follow";
import { here } from "./place";
import { Preview, drawPreview } from "./value";

interface History { at: string; changes: { revision?: number; did: string; preview: Preview }[]; complete: boolean; unconfirmed: boolean; reach: string }

const confirmMS = 2000; // the shortest pause before an unconfirmed history is read again

let at = ""; // ap: the replica whose value is shown
let reading = false; // or pausing after a read, which goes through the log of the group
let outdated = false;
let pause = 0;

const reach = h("p", { id: "key-reach", class: "soft" });
const list = h("ol", { id: "key-changes" });

export const element = h("div", { id: "key-history" }, h("div", { class: "heading" }, h("h3", {}, "History, newest first"), reach), list);

const follower = new Follower<History>("keys/history", () => {
  const { keyspace, key } = here();
  outdated = false;
  return { keyspace, key, at };
}, (history, tookMS) => {
  reach.className = history.complete ? "soft" : "partial";
  say(reach, `From the replica on ${history.at}. ${history.reach}`);
  list.replaceChildren(...history.changes.map((c) =>
    h("li", {}, h("span", {}, c.revision ? `revision ${c.revision}` : ""), h("span", {}, c.did), h("span", {}, ...drawPreview(c.preview)))));
  pause = setTimeout(() => {
    reading = false;
    if (outdated) refresh();
    else if (history.unconfirmed) retry();
  }, 4 * tookMS);
  return Infinity;
}, (e) => {
  reach.className = "error";
  say(reach, `The history is unavailable: ${e.text}`);
  list.replaceChildren();
});

// retry reads the history again after a pause, once the tab is visible. No event says that a partition has healed.
function retry(): void {
  pause = setTimeout(() => (document.hidden ? retry() : refresh()), confirmMS);
}

// refresh reads the history again, after the read that is in progress. That of another node is read at once.
export function refresh(node = at): void {
  if (node !== at) close();
  at = node;
  outdated = true;
  if (reading) return;
  clearTimeout(pause);
  reading = true;
  follower.restart();
}

export function close(): void {
  follower.stop();
  clearTimeout(pause);
  reading = false;
  reach.className = "soft";
  say(reach, "Reading…");
  list.replaceChildren();
}
