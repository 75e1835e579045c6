/** Selects messages of a queue, and deletes, moves, redrives or reschedules them. */
import { request } from "./client";
import { canChange, search, toQuery, type Filters, type QueueName } from "./messages";

/** A selection names up to so many messages one by one. */
const IDS_MAX = 10_000;

/** Messages by their ids, or the `count` matches that were there `until` a browse. */
export type MessageSelection = { ids: ReadonlySet<string> } | { filters: Filters; until: string; count: number };

export type MessageAction =
  | { do: "delete" | "redrive" }
  | { do: "move"; to: string }
  | { do: "reschedule"; delay_ms: number }
  | { do: "reschedule"; deliver_at_ms: number };

const DONE = { delete: "deleted", move: "moved", redrive: "redriven", reschedule: "rescheduled" } as const;
/** Why a selected message stays as it is, by the node's name for it. */
export const LEFT_REASONS = ["no_room", "duplicates", "would_expire", "target_gone", "left", "unacked", "leaving", "waiting", "unreadable"] as const;

export interface ActionResult {
  done: number;
  /** They have left the queue, and their target has yet to answer. */
  pending: number;
  left: Partial<Record<(typeof LEFT_REASONS)[number], number>>;
}

type Answer = Record<string, number> & { next: string | null };

export function sizeOf(selection: MessageSelection): number {
  return "ids" in selection ? selection.ids.size : selection.count;
}

/**
 * Select the matches that can be changed, of those that were there `until` a browse.
 *
 * Ids also keep out a message that only comes to match later, as when its consumer returns it. Many are only counted.
 */
export async function selectMatches(
  queue: QueueName, filters: Filters, until: string, signal: AbortSignal, onProgress: (count: number) => void,
): Promise<MessageSelection> {
  const reading = { until, truncate: 0, count: IDS_MAX, order: "log" as const };
  let ids = new Set<string>();
  let hasMore = false;
  for await (const { messages, next } of search(queue, filters, reading, signal)) {
    ids = new Set(messages.filter(canChange).map(({ id }) => id));
    hasMore = next !== null;
    onProgress(ids.size);
  }
  if (!hasMore) return { ids };
  let count = 0;
  let from: string | undefined;
  do {
    const body = { ...toQuery(filters), all: true, until, from };
    const answer = await request<Answer>(["dry-run", "queues", ...queue, "messages", "delete"], { method: "POST", body, signal });
    count += answer[DONE.delete] ?? 0;
    from = answer.next ?? undefined;
    onProgress(count);
  } while (from !== undefined);
  return { filters, until, count };
}

/** Apply an action in batches, and yield the sums after each. It never changes more messages than were selected. */
export async function* change(queue: QueueName, action: MessageAction, selection: MessageSelection): AsyncGenerator<ActionResult> {
  const { do: name, ...params } = action;
  const selector = "ids" in selection ? { ids: [...selection.ids] } : { ...toQuery(selection.filters), all: true, until: selection.until };
  const result: ActionResult = { done: 0, pending: 0, left: {} };
  let limit = sizeOf(selection);
  let from: string | undefined;
  do {
    const body = { ...params, ...selector, limit, from };
    const answer = await request<Answer>(["queues", ...queue, "messages", name], { method: "POST", body });
    result.done += answer[DONE[name]] ?? 0;
    result.pending += answer["pending"] ?? 0;
    for (const reason of LEFT_REASONS) result.left[reason] = (result.left[reason] ?? 0) + (answer[reason] ?? 0);
    limit = sizeOf(selection) - result.done - result.pending;
    from = answer.next ?? undefined;
    yield result;
  } while (from !== undefined && limit > 0);
}
