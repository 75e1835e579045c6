/** Messages in a queue. Browsing has no side effects: nothing is consumed, reordered or marked as redelivered. */
import { fetchResponse, request } from "./client";

export type State = "ready" | "held" | "ahead" | "delayed" | "retained";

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
}

/** The vhost and the name of a queue. */
export type QueueName = readonly [string, string];
export type Filters = Readonly<Record<string, string>>;
/** Messages by their ids, or all that a search finds. */
export type MessageSelection = { ids: readonly string[] } | { filters: Filters };

export const PAGE_COUNT = 50;
/** Bodies are truncated to this size. */
export const SHOWN_BYTES_MAX = 65_536;
const COUNTED_MAX = 500;
export const FILTERS = ["state", "text", "header", "routing_key", "offset", "since_ms", "ids"] as const;

export function browse(queue: QueueName, filters: Filters, from: string, signal: AbortSignal): Promise<MessagePage> {
  const query = { ...toQuery(filters), from, count: PAGE_COUNT, truncate: SHOWN_BYTES_MAX };
  return request(["queues", ...queue, "messages"], { query, signal });
}

/** Count the matching messages that can be changed, up to COUNTED_MAX. */
export async function countMatches(queue: QueueName, filters: Filters): Promise<{ count: number; isAll: boolean }> {
  const query = { ...toQuery(filters), count: COUNTED_MAX, truncate: 0 };
  const { messages, next } = await request<MessagePage>(["queues", ...queue, "messages"], { query });
  return { count: messages.filter(canChange).length, isAll: next === null };
}

/** Unacked messages belong to their consumer. */
export function canChange({ state }: Message): boolean {
  return state === "ready" || state === "delayed";
}

/** The untruncated body. */
export async function payloadOf(queue: QueueName, id: string): Promise<Blob> {
  return (await fetchResponse(["queues", ...queue, "messages", id, "payload"])).blob();
}

export type MessageAction =
  | { do: "delete" | "redrive" }
  | { do: "move"; to: string }
  | { do: "reschedule"; delay_ms: number }
  | { do: "reschedule"; deliver_at_ms: number };

const DONE = { delete: "deleted", move: "moved", redrive: "redriven", reschedule: "rescheduled" } as const;
const REFUSALS = ["no_room", "duplicates", "would_expire", "target_gone"];

/** How many messages were changed. The target of a move has not stored `refused`, and has yet to answer for `pending`. */
export interface ActionResult {
  done: number;
  refused: number;
  pending: number;
}

/**
 * Apply an action in batches of some thousand messages, and report progress after each.
 *
 * Fewer may be changed than were selected: a consumer may have taken some meanwhile.
 */
export async function change(
  queue: QueueName, action: MessageAction, selection: MessageSelection, onProgress: (result: ActionResult) => void,
): Promise<ActionResult> {
  const { do: name, ...params } = action;
  const selector = "ids" in selection ? selection : { ...toQuery(selection.filters), all: true };
  const result = { done: 0, refused: 0, pending: 0 };
  let from: string | undefined;
  do {
    const answer: Record<string, number> & { next: string | null } = await request(
      ["queues", ...queue, "messages", name], { method: "POST", body: { ...params, ...selector, from } },
    );
    result.done += answer[DONE[name]] ?? 0;
    for (const reason of REFUSALS) result.refused += answer[reason] ?? 0;
    result.pending += answer.pending ?? 0;
    from = answer.next ?? undefined;
    onProgress(result);
  } while (from !== undefined);
  return result;
}

function toQuery(filters: Filters): Record<string, string> {
  const entries = FILTERS.map((name) => [name, filters[name]] as const);
  return Object.fromEntries(entries.filter((each): each is [typeof each[0], string] => Boolean(each[1])));
}
