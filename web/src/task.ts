// The page of a challenge: its task, its board, and the verdict of the checker.
import { Refused } from "./api";
import { Action, Attempt, Challenge, act, begin } from "./attempt";
import { Board } from "./board";
import { allChallenges, handInButton, needsName } from "./catalog";
import { drawDiagram } from "./diagram";
import { h, say, set } from "./dom";
import { actionsOf, hasNoVerdict, isSolved, record, studentOf } from "./progress";

const maxOps = 4; // latest operations that the diagram shows, besides the marked ones
const fewActions = 10; // from this number on, the page says how many actions are left
const noVerdict = "This page does not say whether a level is right. You can change your answer until you hand it in.";

// Visit lasts until the student opens a challenge or starts again.
interface Visit { challenge: Challenge; board: Board; attempt?: Attempt }

let visit: Visit | undefined;
let openAttempt: string | undefined; // ID of the attempt that the server keeps for this page
let queue = Promise.resolve(); // requests go one after the other, so that each attempt is closed by the next

const title = h("h1", { tabindex: -1 }), position = h("span"), task = h("strong");
const hint = h("p", { id: "task-hint", hidden: true });
const hintButton = h("button", { type: "button", id: "task-help", class: "quiet", "aria-controls": "task-hint", click: () => showHint(hint.hidden === true) }, "Hint");
const place = h("div", { id: "task-board" }), diagram = h("div", { id: "task-diagram" });
const verdict = h("h2"), sentence = h("p"), remember = h("p", { class: "remember" });
const problem = h("p", { class: "error", role: "alert" });
const next = h("a", { id: "task-next", class: "button" });
const result = h("div", { id: "task-result" }, h("div", { class: "words" }, h("div", { role: "status" }, verdict, sentence, remember), problem), diagram);
const buttons = h("div", { class: "buttons" }, h("button", { type: "button", id: "task-again", click: again }, "Start again"), handInButton("task-save"), next);
const content = h("div", { class: "content" }, h("div", { class: "banner" }, h("p", {}, "Your task: ", task), hintButton, hint), place, result);

export const view = h("div", { id: "task", class: "view", role: "main", hidden: true }, h("div", { class: "bar-of-tools" }, title, position, buttons), content);

let wanted = ""; // name of the challenge in the URL

// open shows a challenge, and repeats the actions that the student has taken in it before.
export async function open(name: string): Promise<void> {
  wanted = name;
  const shown = visit?.attempt && visit.challenge;
  if (shown?.name === name && shown.student === studentOf(shown.homework)) return;
  visit = undefined;
  content.hidden = buttons.hidden = true;
  const all = await allChallenges(), index = all.findIndex((c) => c.name === name), challenge = all[index], after = all[index + 1];
  if (wanted !== name) return;
  if (challenge && needsName(challenge)) return location.replace("#challenges");
  say(title, challenge?.title ?? "The server has no such challenge.");
  const owner = challenge?.student ? `, for ${challenge.student}` : "";
  say(position, challenge ? `${index + 1} of ${all.length}${owner}` : "");
  if (!challenge) return;
  content.hidden = buttons.hidden = false;
  say(task, challenge.task);
  say(hint, challenge.hint);
  showHint(false);
  set(next, "href", after ? `#challenges/${after.name}` : "#challenges");
  say(next, after ? "Next challenge →" : "All challenges");
  start(challenge, actionsOf(challenge));
}

function showHint(shown: boolean): void {
  hint.hidden = !shown;
  set(hintButton, "aria-expanded", String(shown));
}

function again(): void {
  if (!visit) return;
  record(visit.challenge, [], false);
  start(visit.challenge, []);
}

function start(challenge: Challenge, actions: Action[]): void {
  const onAction = (a: Action) => request(v, hasNoVerdict(challenge) ? "Saving…" : doing(a), () => perform(v, a));
  const v: Visit = visit = { challenge, board: new Board(challenge, onAction) };
  view.dataset.challenge = challenge.name;
  place.replaceChildren(v.board.element);
  diagram.hidden = true;
  request(v, actions.length > 0 ? "Replaying your actions…" : "Starting the nodes…", () => replay(v, actions));
}

// request shows text while work runs, and then the attempt.
function request(v: Visit, text: string, work: () => Promise<void>): void {
  tell("busy", text, "", "");
  say(problem, "");
  queue = queue.then(async () => {
    const failure = v === visit ? await work().then(() => "", (e: Error) => (e instanceof Refused ? e.text : e.message)) : "";
    if (v !== visit) return;
    say(problem, failure);
    show(v);
  });
}

// replay begins an attempt on a fresh cluster, and performs some actions.
async function replay(v: Visit, actions: Action[]): Promise<void> {
  v.attempt = await begin(v.challenge, openAttempt);
  openAttempt = v.attempt.id;
  for (const action of actions) {
    if (v !== visit) return;
    v.board.show(v.attempt, true);
    v.attempt = await act(v.attempt.id, action);
  }
}

// perform performs an action. If the server has closed the attempt, it repeats the attempt first.
async function perform(v: Visit, action: Action): Promise<void> {
  const before = v.attempt!;
  try {
    v.attempt = await act(before.id, action);
  } catch (e) {
    if ((e as Refused).failure?.code !== "NotFound") throw e;
    await replay(v, [...before.actions, action]);
  }
  if (v === visit) record(v.challenge, v.attempt!.actions, v.attempt!.result.solved);
}

function doing(a: Action): string {
  switch (a.do) {
    case "put": return `${a.client} is writing…`;
    case "get": return `${a.client} is reading…`;
    case "move": return `${a.client} is moving to ${a.node}…`;
    case "cut": return "Partitioning the network…";
    case "heal": return "Healing the network…";
    case "choose": return `Playing the story at ${a.level}…`;
  }
}

function show({ challenge, board, attempt }: Visit): void {
  if (!attempt) return tell("open", "The challenge did not start", "", "");
  const { run, result: r, actions_left: left } = attempt;
  board.show(attempt, false);
  const kept = isSolved(challenge) ? "Your earlier solution is kept." : "";
  const notes = [kept, left <= fewActions ? `Actions left: ${left}.` : ""];
  if (r.solved) tell("solved", "✓ Solved", r.sentence, r.remember ?? "");
  else if (hasNoVerdict(challenge)) tell("open", r.answered ? "Answered" : "Not answered yet", r.sentence, noVerdict);
  else tell("open", "Not solved yet", r.sentence, notes.join(" ").trim());
  const ops = run.ops.filter((o, i) => i >= run.ops.length - maxOps || r.ops.includes(o.id)).map((o) => o.id);
  diagram.hidden = ops.length === 0;
  if (ops.length > 0) drawDiagram(diagram, { run, ops, until: run.now, marked: r.ops, solution: r.solved, palette: board.palette, clientsOnly: true });
}

function tell(status: "busy" | "open" | "solved", heading: string, reason: string, note: string): void {
  result.dataset.status = status;
  next.classList.toggle("suggested", status === "solved");
  say(verdict, heading);
  say(sentence, reason);
  say(remember, note);
}
