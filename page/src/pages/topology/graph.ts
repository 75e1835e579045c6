/** Builds the graph of bindings. layout.ts positions it. */
import type { Binding, Endpoint, Topology, RouteTrace } from "../../api/bindings";

export interface Node extends Endpoint {
  id: string;
  /** Of an exchange. */
  type: string;
  isOnRoute: boolean;
}

/** All bindings between the same two, in the same direction. */
export interface Edge {
  from: string;
  to: string;
  /** The routing keys. */
  keys: string[];
  /** It leads to an alternate exchange. */
  isAlternate: boolean;
  isOnRoute: boolean;
}

export interface Graph {
  nodes: Map<string, Node>;
  edges: Map<string, Edge>;
}

/** At most so many bindings of a trace are drawn. */
const TRACE_BINDINGS_MAX = 100;
/** MQTT's filters take their messages from this exchange, without a binding. */
const TOPIC_EXCHANGE = "amq.topic";

/** The traced route is always included, even if the topology was truncated. */
export function graphOf(topology: Topology, trace: RouteTrace | null, centre: Endpoint | null): Graph {
  const graph: Graph = { nodes: new Map(), edges: new Map() };
  const types = new Map(topology.exchanges.map(({ name, type }) => [name, type]));

  function node(kind: Endpoint["kind"], name: string, isOnRoute: boolean): string {
    const id = `${kind} ${name}`;
    const previous = graph.nodes.get(id);
    const type = kind === "exchange" ? types.get(name) ?? "" : "";
    graph.nodes.set(id, { id, kind, name, type, isOnRoute: isOnRoute || (previous?.isOnRoute ?? false) });
    return id;
  }

  function edge(from: string, to: string, key: string, isOnRoute: boolean, isAlternate = false) {
    const id = `${from} → ${to} ${isAlternate}`;
    const previous = graph.edges.get(id);
    const keys = [...new Set([...(previous?.keys ?? []), ...(key === "" ? [] : [key])])];
    graph.edges.set(id, { from, to, keys, isAlternate, isOnRoute: isOnRoute || (previous?.isOnRoute ?? false) });
  }

  function add(bindings: readonly Binding[], isOnRoute: boolean) {
    for (const { source, destination, destination_type: kind, routing_key: key } of bindings) {
      edge(node("exchange", source, isOnRoute), node(kind, destination, isOnRoute), key, isOnRoute);
    }
  }

  if (centre !== null) node(centre.kind, centre.name, false);
  add(topology.bindings, false);
  for (const { name, alternate } of topology.exchanges) {
    if (alternate !== null) edge(node("exchange", name, false), node("exchange", alternate, false), "", false, true);
  }
  if (trace !== null) {
    node("exchange", trace.exchange, true);
    add(trace.bindings.slice(0, TRACE_BINDINGS_MAX), true);
    for (const name of trace.subscribers.slice(0, TRACE_BINDINGS_MAX)) {
      edge(node("exchange", TOPIC_EXCHANGE, true), node("queue", name, true), "MQTT", true);
    }
    for (const { source, destination } of trace.alternates) {
      edge(node("exchange", source, true), node("exchange", destination, true), "", true, true);
    }
  }
  return graph;
}
