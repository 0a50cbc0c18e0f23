// The views of the page, and the navigation between them. The fragment of the URL names the view. The
// console is #main and its header, which index.html contains.
import { Lesson, State, lesson } from "./api";
import * as catalog from "./catalog";
import { at, h, set } from "./dom";
import * as first from "./first";
import * as task from "./task";

const link = (fragment: string, text: string, hidden = false) => h("a", { href: `#${fragment}`, id: `to-${fragment || "start"}`, hidden }, text);
const links = {
  start: link("", "dialkv"),
  lessons: link("lessons", "Lessons", true),
  challenges: link("challenges", "Challenges"),
  measure: link("measure", "Measure"),
  console: link("console", "Console"),
};
const nav = h("nav", { id: "views", "aria-label": "Views", hidden: true }, ...Object.values(links));
const views = { start: first.view, lessons: catalog.lessonsView, challenges: catalog.challengesView, task: task.view };

type View = keyof typeof views | "console" | "waiting";

let state: State | undefined;

// init adds the views to the page, and shows the one that the URL names.
export function init(): void {
  if (lesson) nav.replaceChildren(h("a", { href: "./" }, "← Back to the lesson"), h("a", { href: "../../#lessons" }, "Lessons"));
  document.body.prepend(nav);
  document.body.append(...Object.values(views));
  addEventListener("hashchange", () => {
    route();
    focus();
  });
  route();
}

// chosen returns the view that the URL names. A node and the cluster of a lesson have only the console.
function chosen(name: string, challenge: string): View {
  if (lesson || state?.from) return "console";
  if (name === "") return state ? "start" : "waiting"; // the first state tells whether a node serves the page
  if (name === "challenges") return challenge ? "task" : name;
  return name === "lessons" ? name : "console"; // other fragments name elements of the console
}

function route(): void {
  const [name = "", challenge = ""] = location.hash.slice(1).split("/"), view = chosen(name, challenge);
  document.body.dataset.view = view;
  for (const [its, element] of Object.entries(views)) element.hidden = its !== view;
  nav.hidden = view === "waiting" || Boolean(state?.from);
  const current = view === "task" || name === "measure" ? name : view;
  for (const [to, a] of Object.entries(links)) set(a, "aria-current", to === current ? "page" : "false");
  dispatchEvent(new Event("resize")); // drawings have no size while they are hidden
  if (view === "start") first.open();
  if (view === "challenges") void catalog.openChallenges();
  if (view === "task") void task.open(challenge);
  if (name === "measure") at("measure").scrollIntoView();
}

// focus moves the focus to the heading of the view, because the link that had it may be hidden now.
function focus(): void {
  const view = Object.values(views).find((v) => !v.hidden);
  if (!view) return;
  scrollTo(0, 0);
  view.querySelector("h1")!.focus();
}

export function show(s: State): void {
  const known = state !== undefined;
  state = s;
  first.show(s);
  if (!known && document.body.dataset.view !== "task") route();
}

export function lessons(all: Lesson[]): void {
  links.lessons.hidden = false;
  catalog.showLessons(all);
}

// lessonsAt lets the navigation open the lessons at another address, in a new tab.
export function lessonsAt(url: string): void {
  Object.assign(links.lessons, { href: url, target: "_blank", hidden: false });
}
