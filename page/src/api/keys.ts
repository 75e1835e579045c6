/** The keys of a queue with x-order-by. */
import { request } from "./client";
import type { Message } from "./messages";
import type { Queue } from "./queues";

export interface Order {
  busy_keys: number;
  messages_waiting: number;
  /** Deliveries pause while the keys of the backlog are read. */
  rekeying: boolean;
}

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
