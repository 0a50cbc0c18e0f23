// The classroom on the teacher's page: the address at which students vote, and their votes.
import { at, h, say, set } from "./dom";

export interface Classroom { url: string; qr: string; size: number }
export interface Ballot { id: number; round: number; ask: string; choices: string[]; open: boolean; answer?: string; why?: string }
export interface Votes extends Ballot { voters: number; again: boolean; votes?: number[][] }

const margin = 4; // light squares around a QR code, which cameras need

// invite shows the address of the students' page.
export function invite(c: Classroom): void {
  at("join").hidden = at("save-votes").hidden = false;
  for (const el of document.querySelectorAll(".address")) say(el, c.url);
  for (const el of document.querySelectorAll(".qr")) {
    set(el, "viewBox", `${-margin} ${-margin} ${c.size + 2 * margin} ${c.size + 2 * margin}`);
    set(el.firstElementChild!, "d", c.qr);
  }
}

// show shows the votes on the question of the scene, or nothing if there are none.
export function show(v: Votes | undefined): void {
  at("classroom").hidden = !v;
  if (!v) return;
  say(at("voters"), `${v.round > 1 ? "Second vote: " : ""}${v.voters} ${v.voters === 1 ? "vote" : "votes"}`);
  at("small-qr").hidden = !v.open;
  at("show-votes").hidden = v.votes !== undefined;
  at("vote-again").hidden = !v.again;
  at("tally").hidden = !v.votes;
  at("tally").replaceChildren(...(v.votes ? table(v, v.votes) : []));
}

// table returns a row for each choice, with a column for each round.
function table(v: Votes, rounds: number[][]): HTMLElement[] {
  const cell = (votes: number[], i: number) => {
    const all = votes.reduce((sum, n) => sum + n, 0);
    return h("td", {}, h("progress", { max: Math.max(all, 1), value: votes[i]!, "aria-hidden": "true" }), String(votes[i]));
  };
  const rows = v.choices.map((choice, i) => h("tr", { class: choice === v.answer && "good" },
    h("th", { scope: "row" }, choice === v.answer ? `✓ ${choice}` : choice), ...rounds.map((votes) => cell(votes, i))));
  const head = h("tr", {}, h("td"), h("th", { scope: "col" }, "First"), h("th", { scope: "col" }, "Second"));
  return [...(rounds.length > 1 ? [h("thead", {}, head)] : []), h("tbody", {}, ...rows)];
}
