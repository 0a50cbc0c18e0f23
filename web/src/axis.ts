// The time axis of the diagram. It keeps the order of events, and is not to scale: an operation of 1 ms needs
// as much room for its label as one of 2 s.
import { sum } from "./shapes";

// Moment is a point on the axis. rank orders the moments that have the same time.
export interface Moment { readonly t: number; readonly rank: number; x: number }

// Axis collects moments and the room that is needed between them, and then gives each moment its x.
export class Axis {
  private readonly known = new Map<string, Moment>();
  private readonly needs: { from: Moment; to: Moment; room: number }[] = [];
  private moments: Moment[] = []; // in order, after arrange
  readonly start = this.at(-Infinity);
  readonly end = this.at(Infinity);

  at(t: number, rank = 0): Moment {
    const moment = this.known.get(`${t} ${rank}`) ?? { t, rank, x: 0 };
    this.known.set(`${t} ${rank}`, moment);
    return moment;
  }

  // keepApart asks for room between two moments. It has no effect if to is not after from.
  keepApart(from: Moment, to: Moment, room: number): void {
    this.needs.push({ from, to, room });
  }

  // arrange sets the x of all moments. It stretches the axis to a length if it needs less, and returns the
  // length that it needs.
  arrange(length: number): number {
    const moments = this.moments = [...this.known.values()].sort(compare);
    const index = new Map(moments.map((m, i) => [m, i]));
    // A longer time gets a larger part of the room, but a minute gets only a few times as much as 10 ms.
    const weights = moments.slice(1).map((m, i) => (Number.isFinite(m.t - moments[i].t) ? 0.15 + Math.log10(1 + Math.min(m.t - moments[i].t, 2000)) : 0.4));
    const gaps = weights.map(() => 0.5);
    const widen = (from: number, to: number, room: number) => {
      const lack = room - sum(gaps.slice(from, to));
      const total = sum(weights.slice(from, to));
      for (let i = from; i < to && lack > 0; i++) gaps[i] += lack * weights[i] / total;
    };
    // Short spans come first, because their room also counts for the spans around them.
    const spans = this.needs.map((n) => [index.get(n.from)!, index.get(n.to)!, n.room] as const).sort((a, b) => a[1] - a[0] - (b[1] - b[0]));
    for (const span of spans) widen(...span);
    const needed = sum(gaps);
    const stretch = Math.max(1, Math.min(1.5, length / needed));
    gaps.forEach((gap, i) => { gaps[i] = gap * stretch; });
    gaps[gaps.length - 1] += Math.max(0, length - needed * stretch);
    gaps.forEach((gap, i) => { moments[i + 1].x = moments[i].x + gap; });
    return needed;
  }

  // position returns the x of any time. After the last event, that is the end of the axis.
  position(t: number): number {
    const next = this.moments.findIndex((m) => m.t > t);
    if (next < 0 || this.moments[next] === this.end) return this.end.x;
    const [a, b] = [this.moments[next - 1], this.moments[next]];
    return a === this.start ? b.x - 1 : a.x + (b.x - a.x) * (t - a.t) / (b.t - a.t);
  }
}

export const compare = (a: Moment, b: Moment) => (a.t === b.t ? a.rank - b.rank : a.t - b.t);
