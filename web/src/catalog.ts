// The list of the lessons, and the list of the challenges.
import { Lesson, server } from "./api";
import { Challenge, challenges } from "./attempt";
import { h, say } from "./dom";
import { handIn, isAnswered, isSolved, nameInput, score, setStudent, studentOf } from "./progress";

const groups = h("div");

export const lessonsView = h("div", { id: "lesson-list", class: "view catalog", role: "main", hidden: true },
  h("h1", { tabindex: -1 }, "Lessons"), h("p", {}, "Each lesson runs on its own nodes. You predict what happens, and then you see it."), groups);

const entry = (href: string, title: string, text: string, ...more: Node[]) => h("li", {}, h("a", { href }, h("strong", {}, title), ...more, h("span", {}, text)));

// showLessons lists the lessons by group, in the order of the server. The user's own lessons come first.
export function showLessons(all: Lesson[]): void {
  const groupOf = (l: Lesson) => (l.selected ? "Your lessons" : l.group);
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
  const first = offered[0], student = first?.homework ? studentOf(first.homework) : "";
  if (first && first.student !== student) offered = await challenges(student).catch(() => []);
  return offered;
}

// needsName reports whether a challenge belongs to a homework for which the student has entered no name.
export const needsName = (c: Challenge) => c.homework !== "" && c.student === "";

// handInButton returns a button that saves the actions of all challenges.
export const handInButton = (id: string) =>
  h("button", { type: "button", id, click: () => handIn(offered) }, "Save to hand in");

const heading = h("h1", { tabindex: -1 }, "Challenges"), tasks = h("ol");
const status = h("p", { role: "status" }), save = handInButton("challenges-save");
const name = nameInput("homework-student"), confirm = h("button", { type: "submit" });
const nameForm = h("form", { id: "homework-name", hidden: true, submit: enterName },
  h("label", {}, "Your name or student number ", name), confirm,
  h("p", {}, "It selects your own variant of each challenge. Your work counts only under this name."));

export const challengesView = h("div", { id: "challenge-list", class: "view catalog", role: "main", hidden: true },
  heading, nameForm, h("div", { class: "bar-of-tools" }, status, save), tasks);

function enterName(e: Event): void {
  e.preventDefault();
  setStudent(offered[0]?.homework ?? "", name.value.trim());
  void openChallenges();
}

export async function openChallenges(): Promise<void> {
  save.hidden = offered.every(needsName);
  const all = await allChallenges(), shown = all.filter((c) => !needsName(c)), homework = all[0]?.homework;
  say(heading, homework ? `Homework ${homework}` : "Challenges");
  nameForm.hidden = !homework;
  name.value = all[0]?.student ?? "";
  say(confirm, shown.length > 0 ? "Change the name" : "Show my challenges");
  confirm.classList.toggle("main", shown.length === 0);
  save.hidden = shown.length === 0;
  const intro = `You control the clients and the network. A checker verifies the result. ${score(shown)}`;
  say(status, all.length === 0 ? "The server offers no challenges." : shown.length > 0 ? intro : "");
  tasks.replaceChildren(...shown.map((c) => entry(`#challenges/${c.name}`, c.title, c.task, ...badge(c))));
}

function badge(c: Challenge): Node[] {
  if (isAnswered(c)) return [h("em", { class: "answered" }, "Answered")];
  return isSolved(c) ? [h("em", { class: "solved" }, "✓ Solved")] : [];
}
