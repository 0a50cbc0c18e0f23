// The student's progress in the challenges, and the file to hand in. The browser keeps the progress if it
// allows that.
import { Action, Submission, maxStudentName } from "./attempt";
import { h } from "./dom";

// Work is the progress in one challenge.
interface Work {
  actions: Action[]; // of the latest attempt
  solution?: Action[]; // the actions that first solved it; a later attempt does not remove them
}

interface Progress { student: string; work: Record<string, Work> }

const storageKey = "dialkv-challenges";
let inMemory: Progress | undefined; // replaces the storage after it has failed

// load reads the storage each time, because another tab may have changed it.
function load(): Progress {
  if (inMemory) return inMemory;
  try {
    const stored = JSON.parse(localStorage.getItem(storageKey) ?? "") as Progress;
    if (typeof stored.student === "string" && Object.values(stored.work).every((w) => Array.isArray(w.actions))) return stored;
  } catch {
    // The storage is forbidden, empty or damaged.
  }
  return { student: "", work: {} };
}

function store(p: Progress): void {
  try {
    localStorage.setItem(storageKey, JSON.stringify(p));
    inMemory = undefined;
  } catch {
    inMemory = p;
  }
}

export const actionsOf = (challenge: string): Action[] => load().work[challenge]?.actions ?? [];

export const isSolved = (challenge: string) => load().work[challenge]?.solution !== undefined;

// record stores the actions of the latest attempt at a challenge.
export function record(challenge: string, actions: Action[], solved: boolean): void {
  const p = load(), solution = p.work[challenge]?.solution ?? (solved ? actions : undefined);
  store({ ...p, work: { ...p.work, [challenge]: { actions, solution } } });
}

// handIn asks for the student's name, and saves the actions of the challenges with these names.
export function handIn(challenges: string[]): void {
  const name = h("input", { id: "student", required: true, pattern: ".*\\S.*", maxlength: maxStudentName, autocomplete: "name", value: load().student });
  const submit = (e: Event) => {
    e.preventDefault();
    save(name.value.trim(), challenges);
    dialog.close();
  };
  const dialog = h("dialog", { id: "hand-in", "aria-labelledby": "hand-in-h", close: () => dialog.remove() }, h("form", { submit },
    h("h2", { id: "hand-in-h" }, "Save to hand in"),
    h("p", {}, `You have solved ${challenges.filter(isSolved).length} of ${challenges.length} challenges. One file holds your actions in all of them. Give it to your teacher.`),
    h("label", {}, "Your name ", name),
    h("p", { class: "buttons" }, h("button", { type: "button", click: () => dialog.close() }, "Cancel"), h("button", { type: "submit", class: "main" }, "Save the file"))));
  document.body.append(dialog);
  dialog.showModal();
}

function save(student: string, challenges: string[]): void {
  const p = { ...load(), student };
  store(p);
  const attempts = challenges.map((challenge) => ({ challenge, actions: p.work[challenge]?.solution ?? p.work[challenge]?.actions ?? [] }));
  const submission: Submission = { student, attempts: attempts.filter((a) => a.actions.length > 0) };
  const href = URL.createObjectURL(new Blob([JSON.stringify(submission, null, 1)], { type: "application/json" }));
  h("a", { href, download: `dialkv-${student.replace(/[^\p{L}\p{N}]+/gu, "-").slice(0, 40)}.json` }).click();
}
