// The views of the page, and the navigation between them. The fragment of the URL names the view. The
// console is #main and its header, which index.html contains.
import { Lesson, State, lesson } from "./api";
import { at, h, set } from "./dom";

const link = (view: string, text: string) => h("a", { href: `#${view}`, id: `to-${view || "start"}` }, text);
const links = { start: link("", "dialkv"), lessons: link("lessons", "Lessons"), challenges: link("challenges", "Challenges"), measure: link("measure", "Measure"), console: link("console", "Console") };
const nav = h("nav", { id: "views", "aria-label": "Views" }, ...Object.values(links));

let state: State | undefined;

// init adds the views to the page, and shows the one that the URL names.
export function init(): void {
  document.body.prepend(nav);
  addEventListener("hashchange", route);
  route();
}

// route shows the view that the URL names. A node and the cluster of a lesson have only the console.
function route(): void {
  const name = location.hash.slice(1).split("/")[0]!, onlyConsole = lesson !== undefined || state?.from !== undefined;
  const view = onlyConsole || name === "measure" || name === "console" || name === "topology" ? "console" : name === "lessons" || name === "challenges" ? name : "start";
  document.body.dataset.view = view;
  nav.hidden = onlyConsole;
  for (const [to, a] of Object.entries(links)) set(a, "aria-current", to === (name === "measure" ? name : view) ? "page" : "false");
  dispatchEvent(new Event("resize")); // drawings have no size while they are hidden
  if (name === "measure") at("measure").scrollIntoView();
}

export function show(s: State): void {
  const first = !state;
  state = s;
  if (first) route();
}

export function lessons(all: Lesson[]): void {}
