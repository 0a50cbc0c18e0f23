// Converts the state that the server of the page polls into the state that the picture draws.
import { KeyView, State } from "./api";
import { ClusterState, LinkFault } from "./run";

// clusterState returns the state of a cluster with the values of some keys.
export function clusterState(s: State, keys: KeyView[]): ClusterState {
  const values = (node: string) => keys.flatMap((k) => {
    const held = k.replicas.find((r) => r.node === node)?.values.map((v) => v.text) ?? [];
    return held.length > 0 ? [[`${k.keyspace}/${k.key}`, held.sort()] as const] : [];
  });
  const links: LinkFault[] = [];
  return {
    t: 0, links,
    nodes: s.nodes.map((n) => ({ id: n.id, down: n.state === "unreachable", values: Object.fromEntries(values(n.id)) })),
    keyspaces: [],
  };
}
