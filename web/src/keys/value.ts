// Draws values: whole as text, JSON or hex, or their beginning in one line.
import { h } from "../dom";
import { count, formatJSON, fromBase64, hexDump, toHex, toText, visible } from "./bytes";

export type Format = "text" | "JSON" | "hex";

// Preview is the beginning of the first values of a key.
export interface Preview { values: { field?: string; start: string | null; size: number }[]; count: number }

const clipAt = 16 << 10; // bytes or characters that are drawn until the user asks for all

// formatsOf returns the formats that suit a value, the best one first.
export function formatsOf(value: Uint8Array): Format[] {
  const text = toText(value);
  return text === undefined ? ["hex"] : formatJSON(text) === undefined ? ["text", "hex"] : ["JSON", "text", "hex"];
}

// drawValue shows a value in a format or, if that does not suit it, in the next plainer one.
export function drawValue(value: Uint8Array, format: Format): HTMLElement {
  if (value.length === 0) return h("p", { class: "soft" }, "The value is empty.");
  const plain = format === "hex" ? undefined : toText(value);
  const text = plain !== undefined && format === "JSON" ? formatJSON(plain) ?? plain : plain;
  const upTo = (end: number) => text?.slice(0, end) ?? hexDump(value.subarray(0, end));
  const pre = h("pre", { tabindex: 0, class: text === undefined ? "hex" : "" }, upTo(clipAt));
  if ((text ?? value).length <= clipAt) return pre;
  const showAll = () => {
    pre.textContent = upTo(Infinity);
    pre.focus();
    note.remove();
  };
  const note = h("p", { class: "soft" }, "The preview is truncated. ", h("button", { type: "button", class: "quiet", click: showAll }, `Show all ${count(value.length, "byte")}`));
  return h("div", {}, pre, note);
}

// drawPreview shows at most limit bytes of each value.
export function drawPreview(p: Preview, limit = Infinity): HTMLElement[] {
  const drawn: HTMLElement[] = p.values.map((v) => {
    const start = fromBase64(v.start).subarray(0, limit), clipped = v.size > start.length;
    const text = toText(start, clipped) ?? `hex ${toHex(start).replaceAll("\n", " ")}`;
    return h("code", {}, visible(v.field ? `${v.field}: ${text}` : text || "(empty)") + (clipped ? `… (${count(v.size, "byte")})` : ""));
  });
  return p.count > drawn.length ? [...drawn, h("small", {}, `and ${p.count - drawn.length} more`)] : drawn;
}
