// The words that tell a student whether a choice was right.

// verdict returns "Right.", "Wrong.", or "" if the student made no choice.
export function verdict(answer: string, given: string | undefined): string {
  if (!given) return "";
  return given === answer ? "Right." : "Wrong.";
}

// solution returns the right answer as a sentence. An answer of several words that begins with a capital letter or
// with the name of a node is a sentence already.
export function solution(answer: string): string {
  const text = /[.!?]$/.test(answer) ? answer : `${answer}.`;
  return /^(\p{Lu}|n\d+ )\S* ?\S+ \S/u.test(answer) ? text : `The answer is: ${text}`;
}
