/** What only a stream has: offsets, named readers and truncation. */
import { request } from "./client";
import { listOf } from "./lists";
import type { MessagePage } from "./messages";
import type { Queue } from "./queues";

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

export function truncate({ vhost, name }: Queue, before: Place): Promise<{ deleted: number }> {
  const body = { before_offset: before.offset, before_ms: before.since_ms };
  return request(["queues", vhost, name, "truncate"], { method: "POST", body });
}

/** How many messages lie before an offset or a time. */
export async function countBefore({ vhost, name, stream, messages: all = 0 }: Queue, place: Place, signal: AbortSignal): Promise<number> {
  const query = { ...place, count: 1, truncate: 0 };
  const { messages: [first] } = await request<MessagePage>(["queues", vhost, name, "messages"], { query, signal });
  return first?.offset === undefined ? all : first.offset - (stream?.first_offset ?? first.offset);
}
