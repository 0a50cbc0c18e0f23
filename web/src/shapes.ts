// The parts that the picture and the diagram share: shapes, measured text, and the element that holds a drawing.
import { say, set, svg } from "./dom";

export interface Point { x: number; y: number }
export interface Size { w: number; h: number }
export interface Box extends Point, Size {}

export const sum = (numbers: number[]) => numbers.reduce((a, b) => a + b, 0);
export const unique = <T>(items: T[]) => [...new Set(items)];
export const centre = (b: Box): Point => ({ x: b.x + b.w / 2, y: b.y + b.h / 2 });
export const around = (p: Point, { w, h }: Size): Box => ({ x: p.x - w / 2, y: p.y - h / 2, w, h });
export const grown = (b: Box, by: number): Box => ({ x: b.x - by, y: b.y - by, w: b.w + 2 * by, h: b.h + 2 * by });
export const overlap = (a: Box, b: Box) => a.x < b.x + b.w && b.x < a.x + a.w && a.y < b.y + b.h && b.y < a.y + a.h;
export const along = (a: Point, b: Point, part: number): Point => ({ x: a.x + (b.x - a.x) * part, y: a.y + (b.y - a.y) * part });
export const distance = (a: Point, b: Point) => Math.hypot(b.x - a.x, b.y - a.y);

// offset returns the point that lies ahead of a in the direction of b, and aside from that line.
export function offset(a: Point, b: Point, ahead: number, aside: number): Point {
  const length = distance(a, b) || 1;
  const [dx, dy] = [(b.x - a.x) / length, (b.y - a.y) / length];
  return { x: a.x + dx * ahead - dy * aside, y: a.y + dy * ahead + dx * aside };
}

type Attributes = Record<string, string | number | undefined>;

// Shape describes an SVG element.
export interface Shape { tag: keyof SVGElementTagNameMap; attributes: Attributes; content: Shape[] | string }

export const shape = (tag: Shape["tag"], attributes: Attributes, content: Shape["content"] = []): Shape => ({ tag, attributes, content });
export const group = (attributes: Attributes, content: Shape[]) => shape("g", attributes, content);
export const rect = (b: Box, style: string, radius = 0) => shape("rect", { class: style, x: b.x, y: b.y, width: Math.max(0, b.w), height: b.h, rx: radius });

const trace = (points: Point[]) => points.map((p, i) => `${i ? "L" : "M"}${p.x.toFixed(1)} ${p.y.toFixed(1)}`).join("");

export const path = (points: Point[], style: string) => shape("path", { class: style, d: trace(points) });

// arrowhead returns the head of an arrow that goes from a to b.
export const arrowhead = (a: Point, b: Point) => path([b, offset(b, a, 8, 3.4), offset(b, a, 8, -3.4)], "head");

export function cross({ x, y }: Point, r = 4): Shape {
  return shape("path", { class: "cross", d: trace([{ x: x - r, y: y - r }, { x: x + r, y: y + r }]) + trace([{ x: x - r, y: y + r }, { x: x + r, y: y - r }]) });
}

export function star({ x, y }: Point): Shape {
  const corner = (i: number, r: number) => ({ x: x + r * Math.sin(i * Math.PI / 5), y: y - r * Math.cos(i * Math.PI / 5) });
  return path(Array.from({ length: 11 }, (_, i) => corner(i, i % 2 ? 3 : 7)), "star");
}

// zigzag returns the line that stands for a partition.
export function zigzag(a: Point, b: Point, step: number, swing: number): Shape {
  const count = Math.max(1, Math.round(distance(a, b) / step));
  return path(Array.from({ length: count + 1 }, (_, i) => offset(a, b, distance(a, b) * i / count, i % 2 ? swing : -swing)), "crack");
}

// wave returns the line that stands for a slow link.
export function wave(a: Point, b: Point): Shape {
  const points = Array.from({ length: Math.ceil(distance(a, b) / 1.5) }, (_, i) => offset(a, b, i * 1.5, 2.2 * Math.sin(i * Math.PI / 4)));
  return path(points, "wave");
}

// paint makes the children of parent equal to the shapes. It keeps the elements that are there, so that
// they keep the focus.
export function paint(parent: Element, shapes: Shape[]): void {
  shapes.forEach(({ tag, attributes, content }, i) => {
    let el = parent.children.item(i);
    if (el?.localName !== tag) {
      const made = svg(tag);
      if (el) el.replaceWith(made);
      else parent.append(made);
      el = made;
    }
    for (const name of el.getAttributeNames()) if (attributes[name] === undefined) el.removeAttribute(name);
    for (const [name, v] of Object.entries(attributes)) if (v !== undefined) set(el, name, typeof v === "number" ? String(Math.round(v * 10) / 10) : v);
    if (typeof content === "string") say(el, content);
    else paint(el, content);
  });
  while (parent.children.length > shapes.length) parent.lastElementChild!.remove();
}

// The fonts are also in drawing.css, as classes of the same names.
const fonts = { bold: "600 13px", medium: "600 12px", plain: "400 12px", small: "400 11px" };
type Font = keyof typeof fonts;

const ruler = document.createElement("canvas").getContext("2d")!;
const widths = new Map<string, number>();

function measure(text: string, font: Font): number {
  let width = widths.get(font + text);
  if (width === undefined) {
    if (widths.size > 4096) widths.clear();
    ruler.font = `${fonts[font]} system-ui, sans-serif`;
    ruler.textRendering = "geometricPrecision";
    widths.set(font + text, width = ruler.measureText(text).width);
  }
  return width;
}

// Label is a measured piece of text. A label with a colour is drawn as a chip.
export interface Label extends Size { text: string; full: string; style: string; colour?: string; data?: Attributes }

// label returns a text that is shortened to a width.
export function label(text: string, font: Font, tone = "", maxWidth = Infinity): Label {
  const full = text.replace(/[ \t\r\n]+/g, " ");
  const letters = Array.from(full.slice(0, 200));
  let shown = letters.join("");
  while (letters.length > 1 && measure(shown, font) > maxWidth) {
    letters.pop();
    shown = `${letters.join("").trimEnd()}…`;
  }
  return { text: shown, full, style: `${font} ${tone}`, w: measure(shown, font), h: font === "small" ? 14 : 16 };
}

// chip returns a text on a background in a colour of the palette.
export function chip(text: string, colour: string, maxWidth: number): Label {
  const inside = label(text.slice(0, 60).trim() || '""', "medium", "", maxWidth - 12);
  return { ...inside, colour, w: Math.max(22, inside.w + 12), h: 18 };
}

const labelGap = 4;

export const rowSize = (row: Label[]): Size => ({ w: sum(row.map((l) => l.w + labelGap)) - labelGap, h: Math.max(0, ...row.map((l) => l.h)) });

// flow breaks labels into rows of at most a width.
export function flow(labels: Label[], width: number): Label[][] {
  const rows: Label[][] = [];
  for (const l of labels) {
    const last = rows.at(-1);
    if (last && rowSize([...last, l]).w <= width) last.push(l);
    else rows.push([l]);
  }
  return rows;
}

// wrap breaks a text into lines of at most a width.
export function wrap(text: string, font: Font, tone: string, width: number): Label[] {
  const lines: string[] = [];
  for (const word of text.split(" ")) {
    if (lines.length > 0 && measure(`${lines.at(-1)} ${word}`, font) <= width) lines.push(`${lines.pop()} ${word}`);
    else lines.push(word);
  }
  return lines.map((line) => label(line, font, tone, width));
}

// drawLabel draws a label that begins at x and has its middle at y.
export function drawLabel(l: Label, x: number, y: number): Shape {
  const text = shape("text", { class: l.style, x: x + l.w / 2, y: y + 4.2 }, l.text);
  const parts = l.colour ? [rect({ x, y: y - l.h / 2, w: l.w, h: l.h }, "", l.h / 2), text] : [text];
  if (l.text !== l.full) parts.push(shape("title", {}, l.full));
  return group({ class: l.colour && `pill ${l.colour}`, ...l.data }, parts);
}

// drawRow draws labels side by side. The row begins at x and has its middle at y.
export function drawRow(row: Label[], x: number, y: number): Shape[] {
  return row.map((l, i) => drawLabel(l, x + sum(row.slice(0, i).map((before) => before.w + labelGap)), y));
}

const rowGap = 2;

export function blockSize(rows: Label[][]): Size {
  const sizes = rows.map(rowSize);
  return { w: Math.max(0, ...sizes.map((s) => s.w)), h: Math.max(0, sum(sizes.map((s) => s.h + rowGap)) - rowGap) };
}

// drawBlock draws rows below each other, centred on a point.
export function drawBlock(rows: Label[][], middle: Point): Shape[] {
  let top = middle.y - blockSize(rows).h / 2;
  return rows.flatMap((row) => {
    const { w, h } = rowSize(row);
    top += h + rowGap;
    return drawRow(row, middle.x - w / 2, top - rowGap - h / 2);
  });
}

// Host is an element of the page that holds a drawing.
export class Host {
  private given: Size = { w: 0, h: 0 };
  private actual: Size = { w: 0, h: 0 };

  // The constructor replaces the content of the element. It calls redraw when the size of the element changes.
  constructor(private readonly element: HTMLElement, content: Element[], redraw: () => void) {
    element.classList.add("drawing-host");
    element.replaceChildren(...content);
    new ResizeObserver(redraw).observe(element);
  }

  // size returns the size that the page gives the element. Its width is 0 while the element is hidden.
  size(): Size {
    const now = this.measure();
    if (now.w !== this.actual.w || now.h !== this.actual.h) {
      const { minHeight } = this.element.style;
      this.element.style.minHeight = "";
      this.given = this.measure();
      this.element.style.minHeight = minHeight;
      this.actual = now;
    }
    return this.given;
  }

  // need makes the element taller if the page gives it less than a height.
  need(height: number): void {
    const border = this.element.offsetHeight - this.element.clientHeight;
    this.element.style.minHeight = height > this.given.h + 0.5 ? `${Math.ceil(height) + border}px` : "";
    this.actual = this.measure();
  }

  private measure(): Size {
    return { w: this.element.clientWidth, h: this.element.clientHeight };
  }
}

// resize sets the size of an SVG element in its own units. A unit has scale pixels.
export function resize(el: SVGSVGElement, { w, h }: Size, scale: number): void {
  set(el, "viewBox", `0 0 ${w.toFixed(2)} ${h.toFixed(2)}`);
  set(el, "width", (w * scale).toFixed(2));
  set(el, "height", (h * scale).toFixed(2));
}
