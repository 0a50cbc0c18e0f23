// The space-time diagram of some operations of a run.
import { Palette } from "./palette";
import { Run } from "./run";

export interface Diagram {
  run: Run;
  ops: number[]; // IDs of the operations that it shows
  until: number; // it shows nothing that happened later; an operation that ended later is still waiting
  marked: number[]; // IDs of the operations that violate a model
  palette: Palette;
  clientsOnly?: boolean; // leave out the lines of nodes, and the messages
}

// drawDiagram draws the diagram so that it fits the size of place, and again when that size changes. Each
// operation is an element with data-op and data-round-trips. Each message is an element with data-message,
// which is the ID of its operation, data-from and data-to.
export function drawDiagram(place: HTMLElement, diagram: Diagram): void {}

// saveDiagram lets the user save the diagram in place as an SVG file that needs no other file.
export function saveDiagram(place: HTMLElement, name: string): void {}
