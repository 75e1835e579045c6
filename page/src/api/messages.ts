/** Messages in a queue. Browsing has no side effects: nothing is consumed, reordered or marked as redelivered. */
import { fetchResponse, request } from "./client";

export type State = "ready" | "held" | "ahead" | "delayed" | "waiting" | "leaving" | "retained";

export interface Message {
  id: string;
  state: State;
  position?: number;
  /** Of a retained message, as all in a stream are. */
  offset?: number;
  age_ms: number;
  /** Of a message that is delayed. */
  deliver_at_ms?: number;
  redelivered: boolean;
  exchange: string;
  routing_key: string;
  properties: Record<string, unknown> & { headers?: Record<string, unknown> };
  payload_bytes: number;
  payload: string;
  payload_encoding: "string" | "base64";
  /** Of a message that came over AMQP 1.0. `body` is its value as text or JSON, unless it is plain data or too large. */
  amqp10?: { properties: Record<string, unknown>; body?: string };
  holder?: { node: string; consumer_tag?: string };
  held_since_ms?: number | null;
}

export interface MessagePage {
  messages: Message[];
  /** The cursor of the next page; null at the end. */
  next: string | null;
  /** Keeps later messages out of another request. */
  until: string;
  /** Messages that may match, and that no replica could read. */
  unreadable: number;
}

/** The vhost and the name of a queue. */
export type QueueName = readonly [string, string];
export type Filters = Readonly<Record<string, string>>;

export const PAGE_COUNT = 50;
/** Bodies are truncated to this size. */
export const SHOWN_BYTES_MAX = 65_536;
const REQUEST_COUNT_MAX = 500;
export const FILTERS = ["state", "text", "header", "routing_key", "known_as", "offset", "since_ms", "ids"] as const;

export interface Reading {
  /** It ends with so many messages. */
  count: number;
  /** Bytes of each body. */
  truncate: number;
  from?: string | undefined;
  until?: string | undefined;
  order?: "queue" | "log";
}

/**
 * Read the messages that match, and yield all that is found so far after each request.
 *
 * One request searches only some thousand messages, so an empty answer does not mean that nothing matches.
 */
export async function* search(queue: QueueName, filters: Filters, reading: Reading, signal: AbortSignal): AsyncGenerator<MessagePage> {
  let found: MessagePage = { messages: [], next: reading.from ?? "", until: "", unreadable: 0 };
  while (found.next !== null && found.messages.length < reading.count) {
    const count = Math.min(reading.count - found.messages.length, REQUEST_COUNT_MAX);
    const query = { ...toQuery(filters), ...reading, from: found.next, count };
    const page = await request<MessagePage>(["queues", ...queue, "messages"], { query, signal });
    found = { ...page, messages: [...found.messages, ...page.messages], unreadable: found.unreadable + page.unreadable };
    yield found;
  }
}

/** Unacked messages belong to their consumer, and dead letters that are leaving to their target. */
export function canChange({ state }: Message): boolean {
  return state === "ready" || state === "delayed" || state === "waiting";
}

/** The untruncated body. */
export async function payloadOf(queue: QueueName, id: string): Promise<Blob> {
  return (await fetchResponse(["queues", ...queue, "messages", id, "payload"])).blob();
}

export function toQuery(filters: Filters): Record<string, string> {
  const entries = FILTERS.map((name) => [name, filters[name]] as const);
  return Object.fromEntries(entries.filter((each): each is [typeof each[0], string] => Boolean(each[1])));
}
