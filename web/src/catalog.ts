// The list of the lessons, and the list of the challenges.
import { Lesson, server } from "./api";
import { Challenge, challenges } from "./attempt";
import { h, say } from "./dom";
import { handIn, isSolved } from "./progress";

const groups = h("div");

export const lessonsView = h("div", { id: "lesson-list", class: "view catalog", role: "main", hidden: true },
  h("h1", { tabindex: -1 }, "Lessons"), h("p", {}, "Each lesson runs on its own nodes. You predict what happens, and then you see it."), groups);

const entry = (href: string, title: string, text: string, ...more: Node[]) => h("li", {}, h("a", { href }, h("strong", {}, title), ...more, h("span", {}, text)));

// showLessons lists the lessons by group, in the order of the server. The user's own lesson comes first.
export function showLessons(all: Lesson[]): void {
  const groupOf = (l: Lesson) => (l.selected ? "Your lesson" : l.group);
  const names = new Set([...all.filter((l) => l.selected), ...all].map(groupOf));
  groups.replaceChildren(...[...names].flatMap((name) => [
    h("h2", {}, name),
    h("ol", {}, ...all.filter((l) => groupOf(l) === name).map((l) => entry(server.lesson(l.name), l.title, l.description))),
  ]));
}

let offered: Challenge[] = [];

// allChallenges returns the challenges of the server. The list is empty if the server does not answer.
export async function allChallenges(): Promise<Challenge[]> {
  if (offered.length === 0) offered = await challenges().catch(() => []);
  return offered;
}

// handInButton returns a button that saves the actions of all challenges.
export const handInButton = (id: string) => h("button", { type: "button", id, click: () => handIn(offered.map((c) => c.name)) }, "Save to hand in");

const tasks = h("ol"), score = h("p", { role: "status" }), save = handInButton("challenges-save");

export const challengesView = h("div", { id: "challenge-list", class: "view catalog", role: "main", hidden: true },
  h("h1", { tabindex: -1 }, "Challenges"), h("div", { class: "bar-of-tools" }, score, save), tasks);

export async function openChallenges(): Promise<void> {
  save.hidden = offered.length === 0;
  const all = await allChallenges(), solved = all.filter((c) => isSolved(c.name));
  save.hidden = all.length === 0;
  say(score, all.length === 0 ? "The server offers no challenges." : `You control the clients and the network. A checker judges the result. Solved: ${solved.length} of ${all.length}.`);
  tasks.replaceChildren(...all.map((c) => entry(`#challenges/${c.name}`, c.title, c.task, ...(solved.includes(c) ? [h("em", { class: "solved" }, "✓ Solved")] : []))));
}
