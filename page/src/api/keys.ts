/** The keys of a queue with x-order-by or x-fair-by, and samples of any backlog. */
import { request } from "./client";
import type { Message } from "./messages";
import type { Queue } from "./queues";

/** Its message is at a `holder`, or waits until `retry_at_ms`. */
export interface BusyKey extends Pick<Message, "holder"> {
  /** Empty: that of messages without one. null: it cannot be read now. */
  key: string | null;
  busy_ms: number;
  returns: number;
  messages_waiting: number;
  message_id: string;
  retry_at_ms?: number;
}

const COUNT = 10;

/** Those that have been at one message for longest. */
export function loadBusyKeys({ vhost, name }: Queue, signal: AbortSignal): Promise<BusyKey[]> {
  return request(["queues", vhost, name, "keys"], { query: { count: COUNT }, signal });
}

export interface KeyBacklog extends Pick<BusyKey, "key" | "messages_waiting"> {
  messages_unacknowledged: number;
  oldest_age_ms: number | null;
  held_by: string | null;
}

/** The largest, or that of `key` unless it is empty. */
export function loadBacklogs({ vhost, name }: Queue, key: string, signal: AbortSignal): Promise<KeyBacklog[]> {
  return request(["queues", vhost, name, "keys"], { query: { view: "backlog", count: COUNT, key }, signal });
}

export interface KeySample {
  messages_ready: number;
  sampled: number;
  key_count: number;
  keys: { key: string; share: number; messages_estimated: number }[];
  header_names: string[];
}

/** The most frequent keys in a sample of the ready messages. `by` is `header:NAME`, `routing-key` or a property. */
export function sampleKeys({ vhost, name }: Queue, by: string, signal: AbortSignal): Promise<KeySample> {
  return request(["queues", vhost, name, "keys", "sample"], { query: { by, count: COUNT }, signal });
}
