// What the faults of a cluster mean, in words for students.
import { duration } from "./dom";
import { ClusterState, KeyspaceState, LinkFault } from "./run";
import { unique } from "./shapes";

export const keyspaceOf = (key: string) => key.split("/", 1)[0];

export const linkFault = (s: ClusterState, from: string, to: string) => s.links.find((l) => l.from === from && l.to === to);

export const isSlow = (l?: LinkFault) => !!l && !l.cut && (!!l.slow || !!l.delay_ms);

// downLabel says what is known about a node that is down. Only an observer outside the network knows that it has stopped.
export const downLabel = (s: { from?: string }) => (s.from ? "no reply" : "stopped");

// keyspacesOf returns the keyspaces that hold the keys.
export const keyspacesOf = (s: ClusterState, keys: string[]) => s.keyspaces.filter((k) => keys.some((key) => keyspaceOf(key) === k.name));

// holds reports whether a node has a replica of a key. It assumes so if the keyspace is not known.
export const holds = (s: ClusterState, node: string, key: string) => keyspacesOf(s, [key]).every((k) => k.replicas.includes(node));

// leads reports whether a running node considers itself a leader for one of the keys, or for any key if
// there are none.
export function leads(s: ClusterState, node: string, keys: string[]): boolean {
  const keyspaces = keys.length > 0 ? keyspacesOf(s, keys) : s.keyspaces;
  return !s.nodes.find((n) => n.id === node)?.down && keyspaces.some((k) => k.leaders?.includes(node));
}

// keyName returns the shortest name that tells a key from the others.
export function keyName(key: string, keys: string[]): string {
  const inKeyspace = (k: string) => k.slice(k.indexOf("/") + 1);
  const part = [inKeyspace, keyspaceOf].find((f) => unique(keys.map(f)).length === keys.length);
  return part ? part(key) : key;
}

// sides returns the groups of nodes between which no message passes, in the order of their first nodes.
export function sides(s: ClusterState): string[][] {
  const nodes = s.nodes.map((n) => n.id);
  const found: string[][] = [];
  for (const start of nodes) {
    if (found.some((side) => side.includes(start))) continue;
    const side = new Set([start]);
    for (const a of side) {
      for (const b of nodes) if (!side.has(b) && !(linkFault(s, a, b)?.cut && linkFault(s, b, a)?.cut)) side.add(b);
    }
    found.push(nodes.filter((n) => side.has(n)));
  }
  return found;
}

// Caption says what one side of a partition can do.
export interface Caption { title: string; abilities: string[]; tone: "serves" | "refuses" | "mixed" }

// caption describes a side for the keyspaces of some keys.
export function caption(s: ClusterState, side: string[], keys: string[]): Caption {
  const all = (keys.length > 0 ? keyspacesOf(s, keys) : s.keyspaces.slice(0, 3)).map((k) => ({ name: k.name, ...ability(s, side, k) }));
  const titles = unique(all.map((a) => a.title));
  const texts = unique(all.map((a) => a.text));
  const tones = unique(all.map((a) => a.tone));
  return {
    title: titles.length === 1 ? titles[0] : `${side.length} of ${s.nodes.length} nodes`,
    abilities: texts.length === 1 ? texts : all.map((a) => `${a.name}: ${a.text}`),
    tone: tones.length === 1 ? tones[0] : "mixed",
  };
}

function ability(s: ClusterState, side: string[], k: KeyspaceState): { title: string; text: string; tone: Caption["tone"] } {
  const members = s.nodes.filter((n) => side.includes(n.id) && k.replicas.includes(n.id));
  const running = members.filter((n) => !n.down).map((n) => n.id);
  // Replicas that do not respond to one node may still serve others.
  if (s.from && running.length < members.length && 2 * running.length <= k.replicas.length) {
    if (running.length === 0) return { title: `Not reachable from ${s.from}`, text: "may still be serving", tone: "mixed" };
    return { title: `${running.length}\u00a0of\u00a0${k.replicas.length} reachable`, text: "the others may still be serving", tone: "mixed" };
  }
  if (running.length === 0) return { title: "No running replica", text: "cannot read or write", tone: "refuses" };
  const lead = 2 * running.length - k.replicas.length;
  const title = `${lead > 0 ? "Majority" : lead < 0 ? "Minority" : "Half"}: ${running.length}\u00a0of\u00a0${k.replicas.length}`;
  if (k.mode === "ap") return { title, text: lead > 0 ? "accepts reads and writes" : "accepts writes and local reads", tone: "serves" };
  // It does not say "refuses": a leader that has not noticed the partition still takes writes.
  if (lead <= 0) return { title, text: "cannot finish writes or strong reads", tone: "refuses" };
  const hasLeader = running.some((n) => k.leaders?.includes(n));
  if (s.links.some((l) => l.cut && running.includes(l.from) && running.includes(l.to))) return { title, text: "some of its links are cut", tone: "mixed" };
  return hasLeader ? { title, text: "accepts reads and writes", tone: "serves" } : { title, text: "must elect a leader first", tone: "mixed" };
}

// Fault describes links that have the same fault.
export interface Fault { kind: "cut" | "slow"; text: string }

const allLinks = "all links";

// faults describes the cut and slow links inside the sides of a cluster.
export function faults(s: ClusterState): Fault[] {
  const parts = sides(s);
  const inside = s.links.filter((l) => parts.some((side) => side.includes(l.from) && side.includes(l.to)));
  const cut = inside.filter((l) => l.cut);
  const slow = inside.filter(isSlow);
  const found: Fault[] = cut.length > 0 ? [{ kind: "cut", text: `cut: ${nameLinks(cut, parts)}` }] : [];
  const delays = unique(slow.map((l) => l.delay_ms ?? 0)).sort((a, b) => b - a);
  if (delays.length > 2) return [...found, { kind: "slow", text: `slow: ${nameLinks(slow, parts)}, up to ${duration(delays[0])}` }];
  for (const delay of delays) {
    const same = slow.filter((l) => (l.delay_ms ?? 0) === delay);
    const rest = delay !== delays[0] && same.length > 2 && nameLinks(slow, parts) === allLinks;
    const links = rest ? "other links" : nameLinks(same, parts);
    found.push({ kind: "slow", text: delay > 0 ? `slow: ${links}, ${duration(delay)}` : `slow or lossy: ${links}` });
  }
  return found;
}

// nameLinks returns a short name for some links inside the sides.
function nameLinks(links: LinkFault[], parts: string[][]): string {
  const has = (from: string, to: string) => links.some((l) => l.from === from && l.to === to);
  const pairs = links.filter((l) => !has(l.to, l.from) || l.from < l.to);
  const list = pairs.map((l) => `${l.from}\u00a0${has(l.to, l.from) ? "↔" : "→"}\u00a0${l.to}`).join(", ");
  if (pairs.length === 1) return list;
  if (parts.every((side) => side.every((a) => side.every((b) => a === b || has(a, b))))) return allLinks;
  for (const side of parts) {
    for (const node of side) {
      const [out, into, peers] = [links.filter((l) => l.from === node).length, links.filter((l) => l.to === node).length, side.length - 1];
      if (out + into !== links.length) continue;
      if (out === peers && into === peers) return `links of ${node}`;
      if (out === peers && into === 0) return `messages from ${node}`;
      if (out === 0 && into === peers) return `messages to ${node}`;
    }
  }
  return pairs.length <= 3 ? list : `${pairs.length} links`;
}
