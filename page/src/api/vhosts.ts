/** Virtual hosts. */
import { request } from "./client";
import { listOf } from "./lists";

export interface Vhost {
  name: string;
  description: string;
  /** Whether its firehose is on. */
  tracing: boolean;
  queues: number;
  messages: number;
  /** Absent from a node of an older release. */
  messages_in_streams?: number;
  /** Those whose messages are missing in `messages`. */
  unreachable_shards?: number[];
}

export const VHOSTS = listOf<Vhost>("vhosts", ["name", "description", "queues", "messages", "unreachable_shards", "messages_in_streams"]);

export async function loadVhostNames(signal: AbortSignal): Promise<string[]> {
  return (await request<Vhost[]>(["vhosts"], { query: { columns: "name" }, signal })).map(({ name }) => name);
}

export function loadVhost(name: string, signal?: AbortSignal): Promise<Vhost> {
  return request(["vhosts", name], signal === undefined ? {} : { signal });
}

/** Create a vhost, or update its description. */
export function putVhost(name: string, description: string): Promise<void> {
  return request(["vhosts", name], { method: "PUT", body: { description } });
}

export function setFirehose(name: string, tracing: boolean): Promise<void> {
  return request(["vhosts", name], { method: "PUT", body: { tracing } });
}

export function deleteVhost(name: string): Promise<void> {
  return request(["vhosts", name], { method: "DELETE" });
}

/** Undefined if a part of them is out of reach. */
export function messagesOf(vhost: Vhost): number | undefined {
  return vhost.unreachable_shards ? undefined : vhost.messages + (vhost.messages_in_streams ?? 0);
}
