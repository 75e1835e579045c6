/** What only a stream has: offsets, named readers and truncation. */
import { request } from "./client";
import { listOf } from "./lists";
import { search } from "./messages";
import { loadQueue, type Queue } from "./queues";

export interface Reader {
  name: string;
  offset: number;
  lag: number;
  /** Messages that the stream dropped before it read them. */
  missed: number;
  /** All but one are on standby. */
  consumers: number;
  updated_at_ms: number;
}

/** A place in a stream: one of the two. */
export interface Place {
  offset?: number | string;
  since_ms?: number;
}

export function readersOf({ vhost, name }: Queue) {
  return listOf<Reader>("readers", [], ["queues", vhost, name]);
}

export function storeOffset({ vhost, name }: Queue, reader: string, place: Place): Promise<unknown> {
  return request(["queues", vhost, name, "readers", reader], { method: "PUT", body: place });
}

export function deleteOffset({ vhost, name }: Queue, reader: string): Promise<void> {
  return request(["queues", vhost, name, "readers", reader], { method: "DELETE" });
}

/** Returns how many messages it has deleted. */
export async function truncate({ vhost, name }: Queue, beforeOffset: number): Promise<number> {
  const body = { before_offset: beforeOffset };
  return (await request<{ deleted: number }>(["queues", vhost, name, "truncate"], { method: "POST", body })).deleted;
}

export interface Truncation {
  beforeOffset: number;
  count: number;
  /** The stream's next offset. */
  end: number;
}

/** What lies before a place now. A time becomes an offset, which later messages cannot get ahead of. */
export async function planTruncation({ vhost, name }: Queue, place: Place, signal: AbortSignal): Promise<Truncation> {
  const { stream } = await loadQueue(vhost, name, signal);
  const end = stream?.next_offset ?? 0;
  let beforeOffset = Number(place.offset ?? end);
  if (place.since_ms !== undefined) {
    for await (const { messages } of search([vhost, name], { since_ms: String(place.since_ms) }, { count: 1, truncate: 0 }, signal)) {
      beforeOffset = Math.min(messages[0]?.offset ?? end, end);
    }
  }
  return { beforeOffset, count: Math.max(beforeOffset - (stream?.first_offset ?? end), 0), end };
}
