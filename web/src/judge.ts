// The verdict of the checkers on the operations of the last minute.
import { Checker, Verdict } from "./api";
import { at, each, h, say } from "./dom";

const marks: Record<string, string> = { pass: "✓", fail: "✕", unknown: "?", invalid: "–" };
const words: Record<string, string> = { pass: "holds", fail: "violated", unknown: "not decided", invalid: "not checked" };

export function verdict(v: Verdict): void {
  const skipped = (v.not ?? []).map((sentence): Checker => ({ name: "", claim: "", verdict: "invalid", sentence, witness: [] }));
  const lines = [...v.checkers, ...skipped];
  at("judged").hidden = lines.length === 0;
  if (v.verdict === "fail") at<HTMLDetailsElement>("judged").open = true;
  say(at("verdict"), `${summary(v)} ${v.ops} ${v.ops === 1 ? "operation" : "operations"}: ${v.ok} ok, ${v.failed} failed, ${v.unknown} unknown.`);
  each(at("checkers"), lines, (c) => c.name || c.sentence, (c) => h("li", {}, h("strong", { title: c.claim }), " ", h("span")), (el, c) => {
    el.className = `verdict ${c.verdict}`;
    say(el.children[0]!, `${marks[c.verdict]} ${c.name ? `${c.name}: ` : ""}${words[c.verdict]}.`);
    say(el.children[1]!, c.sentence.replace(/^not enough data/, "Too few operations"));
  });
}

function summary(v: Verdict): string {
  const held = v.checkers.filter((c) => c.verdict === "pass").length;
  if (v.verdict === "fail") return "✕ A guarantee was violated.";
  if (v.verdict === "pass") return "✓ All guarantees hold.";
  return held === 0 ? "Not checked yet." : `No violation found, but only ${held} of ${v.checkers.length} guarantees could be checked.`;
}
