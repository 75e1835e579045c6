/** The exchanges next to one. */
import type { Topology } from "./bindings";
import { request } from "./client";

export interface Neighbours {
  /** Its alternate exchange, from its arguments or from a policy. */
  alternate: string | null;
  /** The first of those that pass messages on to it, by a binding or as their alternate exchange. */
  sources: string[];
}

const BINDINGS_MAX = 50;

export async function loadNeighbours(vhost: string, exchange: string, signal: AbortSignal): Promise<Neighbours> {
  const query = { exchange, count: BINDINGS_MAX };
  const { exchanges, sources = [] } = await request<Topology & { sources?: string[] }>(["vhosts", vhost, "topology"], { query, signal });
  return { alternate: exchanges.find(({ name }) => name === exchange)?.alternate ?? null, sources };
}
