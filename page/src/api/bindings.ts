/** Bindings, and the routes that messages take through them. */
import { request } from "./client";
import { DEFAULT } from "./exchanges";
import { loadFile, type Format } from "./lists";

export interface Binding {
  vhost: string;
  source: string;
  destination: string;
  destination_type: "queue" | "exchange";
  routing_key: string;
  arguments: Record<string, unknown>;
  /** Distinguishes bindings with the same source and destination. */
  properties_key: string;
}

/** An exchange or a queue. */
export interface Endpoint {
  kind: "exchange" | "queue";
  name: string;
}

export interface Topology {
  bindings: Binding[];
  /** The exchanges that the bindings name, and those that the search finds with an alternate exchange. */
  exchanges: { name: string; type: string; alternate: string | null }[];
  /** There are more bindings. */
  truncated: boolean;
}

/** Bindings of a vhost, or of one endpoint in it, whose names or routing key contain `text`. */
export interface Search {
  vhost: string;
  around: Endpoint | null;
  text?: string | undefined;
}

/** The first bindings that match. */
export function loadTopology({ vhost, ...search }: Search, count: number, signal: AbortSignal): Promise<Topology> {
  return request(["vhosts", vhost, "topology"], { query: { ...toQuery(search), count }, signal });
}

/** All bindings that match. */
export function loadBindingsFile({ vhost, ...search }: Search, format: Format): Promise<Blob> {
  return loadFile(["vhosts", vhost, "topology", "bindings"], toQuery(search), format);
}

function toQuery({ around, text }: Omit<Search, "vhost">): Record<string, string | undefined> {
  return { text, ...(around === null ? {} : { [around.kind]: around.name }) };
}

/** The route that a message would take. */
export interface RouteTrace {
  /** The exchange that it is published to. */
  exchange: string;
  /** Truncated; `queue_count` has the total. */
  queues: string[];
  queue_count: number;
  /** Those of the queues that it reaches by an MQTT filter. */
  subscribers: string[];
  /** The nodes whose clean MQTT sessions would get it. */
  mqtt_nodes: string[];
  bindings: Binding[];
  alternates: { source: string; destination: string }[];
  /** Routing is random: the next message may go elsewhere. */
  random: boolean;
}

/** A dry run of routing. Nothing is published. */
export async function traceRoute(
  vhost: string, exchange: string, key: string, headers: Record<string, unknown>, signal: AbortSignal,
): Promise<RouteTrace> {
  const body = { routing_key: key, properties: { headers } };
  const trace = await request<Omit<RouteTrace, "exchange">>(["exchanges", vhost, exchange, "route"], { method: "POST", body, signal });
  return { exchange: exchange === DEFAULT ? "" : exchange, ...trace };
}

export type BindingSpec = Pick<Binding, "source" | "destination" | "destination_type" | "routing_key" | "arguments">;

export function bind(vhost: string, { routing_key, arguments: args, ...endpoints }: BindingSpec): Promise<void> {
  return request(pathOf(vhost, endpoints), { method: "POST", body: { routing_key, arguments: args } });
}

export function unbind({ vhost, properties_key, ...endpoints }: Binding): Promise<void> {
  return request([...pathOf(vhost, endpoints), properties_key], { method: "DELETE" });
}

function pathOf(vhost: string, endpoints: Pick<Binding, "source" | "destination" | "destination_type">): string[] {
  const kind = endpoints.destination_type === "queue" ? "q" : "e";
  return ["bindings", vhost, "e", endpoints.source || DEFAULT, kind, endpoints.destination];
}
