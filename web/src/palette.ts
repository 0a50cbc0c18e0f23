// The colours of values.
import { h } from "./dom";

const colourCount = 8; // drawing.css defines them
const maxValues = 4096;

// Palette gives each value a colour when it first meets the value. The value then keeps that colour. A new
// value gets the colour that has been unused for the longest time.
export class Palette {
  private readonly colours = new Map<string, string>();
  private readonly byLastUse = new Set(Array.from({ length: colourCount }, (_, i) => `value-${i}`));

  constructor(values: Iterable<string> = []) {
    for (const value of values) this.colour(value);
  }

  // colour returns the CSS class of a value. The class sets the variables --value and --on-value.
  colour(value: string): string {
    const colour = this.colours.get(value) ?? first(this.byLastUse);
    this.byLastUse.delete(colour);
    this.byLastUse.add(colour);
    this.colours.delete(value);
    this.colours.set(value, colour);
    if (this.colours.size > maxValues) this.colours.delete(first(this.colours.keys()));
    return colour;
  }

  // chip returns a value in its colour, for use in a text.
  chip(value: string): HTMLElement {
    return h("span", { class: `chip ${this.colour(value)}` }, value);
  }
}

function first(items: Iterable<string>): string {
  const [item] = items;
  return item;
}
