// The picture or the inside of the replicas, the diagram of a lesson, and their animation.
import { drawDiagram } from "./diagram";
import { at, say } from "./dom";
import { drawInside } from "./inside";
import { sides } from "./network";
import { Palette } from "./palette";
import { drawPicture } from "./picture";
import { clientsAt, ClusterState, replicasAt, Run, stateAt, valuesOf } from "./run";
import { clientsOf, keysOf, momentsOf } from "./scenes";

// Shot is the part of a run that the stage shows.
export interface Shot {
  run: Run; ops: number[]; marked: number[]; until: number;
  asking?: boolean; // a question is open, and the picture must not give its answer away
  noMessages?: boolean;
  inside?: string; // the key whose replicas are shown from inside, in place of the picture
}

const momentTime = 250; // ms from one change of the drawings to the next
const maxTime = 3000; // ms of a whole animation
const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");

let shown = 0; // time of the run that is drawn
let frame = 0; // request of the next frame of the animation, or 0

export const playing = () => frame !== 0;

// rewind sets the time at which the next animation begins.
export function rewind(time: number): void {
  shown = time;
}

// show draws a shot, and then calls done. If the stage shows an earlier time, it first plays the time between.
export function show(shot: Shot, done: () => void): void {
  cancelAnimationFrame(frame);
  const palette = new Palette(valuesOf(shot.run));
  const moments = momentsOf(shot.run, shown, shot.until), last = moments.length - 1;
  const instant = reducedMotion.matches || shown >= shot.until || last === 1;
  const began = performance.now(), step = Math.min(momentTime, maxTime / last);
  const next = () => {
    const position = (performance.now() - began) / step, i = Math.floor(position);
    if (instant || i >= last) {
      frame = 0;
      draw(shot, palette);
      return done();
    }
    frame = requestAnimationFrame(next);
    draw({ ...shot, marked: [], until: moments[i]! + (moments[i + 1]! - moments[i]!) * (position - i) }, palette);
  };
  next();
}

function draw(shot: Shot, palette: Palette): void {
  const { run, until } = shot;
  const ops = run.ops.filter((o) => shot.ops.includes(o.id)), state = stateAt(run, until);
  shown = until;
  const inside = shot.inside !== undefined;
  document.body.classList.toggle("looks-inside", inside);
  at("picture").hidden = inside;
  at("inside").hidden = !inside;
  say(at("replicas-title"), shot.inside ? `Inside the replicas of ${shot.inside}` : inside ? "Inside the replicas" : "What each replica holds now");
  if (shot.inside !== undefined) drawInside(at("inside"), { key: shot.inside, replicas: replicasAt(run, shot.inside, until), clients: clientsAt(run, shot.inside, until), notes: state && faultsOf(state) }, palette);
  else if (state) drawPicture(at("picture"), { state, keys: keysOf(run, ops, until), clients: clientsOf(ops, until), palette, hideAbilities: shot.asking });
  at("diagram").hidden = at("save-diagram").hidden = ops.length === 0;
  at("no-requests").hidden = ops.length > 0;
  drawDiagram(at("diagram"), { ...shot, palette });
}

// faultsOf returns a note for each node that is stopped, or that no majority of the nodes can reach.
function faultsOf(s: ClusterState): Record<string, string> {
  const minorities = sides(s).filter((side) => 2 * side.length <= s.nodes.length).flat();
  return Object.fromEntries(s.nodes.map((n) => [n.id, n.down ? "stopped" : minorities.includes(n.id) ? "cut off" : ""]));
}
