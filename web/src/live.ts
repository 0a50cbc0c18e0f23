// Converts the state that the server of the page polls into the state that the picture draws.
import { Keyspace, KeyView, Rule, State } from "./api";
import { ClusterState, KeyspaceState, LinkFault } from "./run";

// clusterState returns the state of a cluster with the values of some keys.
export function clusterState(s: State, keys: KeyView[]): ClusterState {
  const values = (node: string) => keys.flatMap((k) => {
    const held = k.replicas.find((r) => r.node === node)?.values.map((v) => v.text) ?? [];
    return held.length > 0 ? [[`${k.keyspace}/${k.key}`, held.sort()] as const] : [];
  });
  return {
    t: 0,
    from: s.from,
    nodes: s.nodes.map((n) => ({ id: n.id, down: n.state === "unreachable", values: Object.fromEntries(values(n.id)) })),
    links: s.nodes.flatMap((from) => s.nodes.flatMap((to) => (from === to ? [] : fault(s.rules, from.id, to.id)))),
    keyspaces: s.keyspaces.map((k) => keyspaceState(k, keys)),
  };
}

// fault returns the combined effect of the rules on a link, or nothing if no rule matches.
function fault(all: Rule[], from: string, to: string): LinkFault[] {
  const rules = all.filter((r) => (r.from === from || r.from === "*") && (r.to === to || r.to === "*"));
  if (rules.length === 0) return [];
  if (rules.some((r) => r.action !== "pass")) return [{ from, to, cut: true }];
  return [{ from, to, slow: true, delay_ms: rules.reduce((sum, r) => sum + (r.delay_ms ?? 0), 0) }];
}

// keyspaceState describes the groups that hold the keys, or all groups if the keyspace has none of the keys.
function keyspaceState(k: Keyspace, keys: KeyView[]): KeyspaceState {
  const holding = k.groups.filter((g) => keys.some((key) => key.keyspace === k.name && key.group === g.id));
  const groups = holding.length > 0 ? holding : k.groups;
  return {
    name: k.name,
    mode: k.mode === "ap" ? "ap" : "cp",
    replicas: [...new Set(groups.flatMap((g) => g.members))],
    leaders: [...new Set(groups.flatMap((g) => g.replicas).filter((r) => r.role === "leader").map((r) => r.node))],
  };
}
