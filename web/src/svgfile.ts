// Converts a drawing into an SVG file that looks the same without the style sheets of the page.
import { svg } from "./dom";

const paintProperties = ["fill", "fill-opacity", "stroke", "stroke-opacity", "stroke-width", "stroke-dasharray", "stroke-linecap", "stroke-linejoin"];
const textProperties = ["font-family", "font-size", "font-weight", "text-anchor"];
const notInXML = /[^\t\n\r\u0020-\ud7ff\ue000-\ufffd\u{10000}-\u{10ffff}]/gu;

// standalone returns the text of the file. It changes the drawing, which must not be part of the page.
export function standalone(drawing: SVGSVGElement, description: string): string {
  document.body.append(drawing); // only elements of the page have a computed style
  for (const el of drawing.querySelectorAll("rect, path, text")) {
    const style = getComputedStyle(el);
    for (const name of el.localName === "text" ? [...paintProperties, ...textProperties] : paintProperties) {
      el.setAttribute(name, style.getPropertyValue(name).replace(/(\d)px/g, "$1"));
    }
  }
  drawing.remove();
  for (const el of [drawing, ...drawing.querySelectorAll("[class]")]) el.removeAttribute("class");
  drawing.prepend(svg("title", {}, "Space-time diagram"), svg("desc", {}, description));
  return `${new XMLSerializer().serializeToString(drawing).replace(notInXML, "\ufffd")}\n`;
}
