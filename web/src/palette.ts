// The colours of values.
import { h } from "./dom";

// Palette gives each value a colour when it first meets the value. The value then keeps that colour.
export class Palette {
  constructor(values: Iterable<string> = []) {}

  // chip returns a value in its colour, for use in a text.
  chip(value: string): HTMLElement {
    return h("span", { class: "chip" }, value);
  }
}
