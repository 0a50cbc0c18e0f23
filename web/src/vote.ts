// The page on which a student votes. It asks the server for the current question every second.
import { at, each, h, say, set } from "./dom";
import { Ballot } from "./tally";
import { solution, verdict } from "./verdict";

interface Question extends Ballot { own: number } // the number of the chosen choice, or 0

let question: Question | undefined;

async function send(choice: number): Promise<void> {
  const response = await fetch("vote", { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify({ id: question!.id, choice }) });
  if (!response.ok) throw new Error((await response.json()).error.message);
}

// attempt runs f and then shows the question. It shows the error if one of them fails.
async function attempt(f: () => Promise<void>): Promise<void> {
  try {
    await f();
    const response = await fetch("question");
    if (!response.ok) throw new Error((await response.json()).error.message);
    draw(await response.json());
  } catch (e) {
    say(at("state"), e instanceof TypeError ? "The teacher's computer is not responding. Trying again…" : (e as Error).message);
  }
}

function draw(q: Question): void {
  question = q;
  say(at("ask"), q.id ? q.ask : "Wait for the first question.");
  each(at("choices"), q.choices, (c) => `${q.id} ${c}`, (c) => h("button", { type: "button", click: () => void attempt(() => send(q.choices.indexOf(c) + 1)) }, c), (el, c) => {
    const own = q.own > 0 && c === q.choices[q.own - 1];
    (el as HTMLButtonElement).disabled = !q.open;
    set(el, "aria-pressed", String(own));
    el.className = c === q.answer ? "good" : own && q.answer ? "bad" : "";
  });
  say(at("state"), state(q));
  say(at("why"), q.why ?? "");
}

function state(q: Question): string {
  if (!q.id) return "";
  if (q.answer) return `${verdict(q.answer, q.choices[q.own - 1])} ${solution(q.answer)}`.trim();
  if (!q.open) return "Voting is closed.";
  if (q.own) return "You have voted. You can change your vote until the teacher closes voting.";
  return q.round > 1 ? "This is the second vote. Choose an answer again." : "Choose an answer.";
}

async function follow(): Promise<void> {
  if (!document.hidden) await attempt(async () => {});
  setTimeout(() => void follow(), 1000);
}

void follow();
