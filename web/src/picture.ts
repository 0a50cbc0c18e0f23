// The picture of a cluster: its nodes with their values, its links, and its clients.
import { Palette } from "./palette";
import { ClusterState } from "./run";

export interface Picture {
  state: ClusterState;
  keys: string[]; // KEYSPACE/KEY of the values that each node shows; at most three
  clients: { name: string; node: string }[];
  palette: Palette;
  selected?: string[]; // nodes that are highlighted
  select?: (node: string) => void; // if it is given, the nodes are buttons
}

// drawPicture draws the picture so that it fits the size of place, and again when that size changes. It
// keeps the elements that are there. Each node is an element with data-node, and contains an element with
// data-key and data-value for each value.
export function drawPicture(place: HTMLElement, picture: Picture): void {}
