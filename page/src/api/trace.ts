/** What has become of a message, the recent losses, and the rules that choose messages to follow. */
import { ApiError, request } from "./client";

/** What the nodes keep of a message. They never keep its body. */
interface Ids {
  vhost: string;
  exchange: string | null;
  routing_key: string | null;
  message_id: string | null;
  correlation_id: string | null;
  trace_id: string | null;
  /** As a sentence. */
  text: string;
}

export interface TraceEvent extends Ids {
  at_ms: number;
  /** Such as "expired" or "delivered". */
  event: string;
  is_loss: boolean;
  node: string;
  /** null: it happened at the publisher's node. */
  queue: string | null;
  details: { dead_lettered?: boolean };
}

export interface Waiting extends Ids {
  queue: string;
  state: string;
  /** Its id among the messages of the queue. */
  browse_id: string | null;
  since_ms: number | null;
}

export interface Trace {
  verdict: "waiting" | "left" | "seen" | "not_recorded";
  summary: string;
  waiting: Waiting[];
  /** Oldest first. */
  events: TraceEvent[];
  /** What the answer cannot know, as sentences. */
  caveats: string[];
}

export interface Losses {
  /** Newest first. */
  events: TraceEvent[];
  silent_nodes: string[];
}

export interface Rule {
  vhost: string;
  name: string;
  /** null: any. */
  exchange: string | null;
  routing_key: string;
  until_ms: number;
  user: string;
}

export interface Scope {
  vhost?: string | undefined;
  queue?: string | undefined;
}

const LOSSES_COUNT = 100;

/** It searches the queues too, so it is never polled. */
export function loadTrace(id: string, signal: AbortSignal): Promise<Trace> {
  return request(["trace"], { query: { id }, signal });
}

export function loadLosses(of: Scope, signal: AbortSignal): Promise<Losses> {
  return request(["trace", "losses"], { query: { ...of, count: LOSSES_COUNT }, signal });
}

/** The drops that nobody misses: duplicates, and what was only for those who listen. */
export async function loadHarmlessDrops(of: Scope, signal: AbortSignal): Promise<TraceEvent[]> {
  const { events } = await request<Losses>(["trace", "losses"], { query: { ...of, count: LOSSES_COUNT, all: "true" }, signal });
  return events.filter(({ is_loss }) => !is_loss);
}

/** A dead letter has only left its queue. If it is dropped on its way, that is another event. */
export function isLost({ is_loss, details }: TraceEvent): boolean {
  return is_loss && !details.dead_lettered;
}

/** The one by which it can be traced; null if its publisher gave it none. */
export function traceableId({ message_id, correlation_id, trace_id }: Ids): string | null {
  return message_id || correlation_id || trace_id || null;
}

/** Of losses that are newest first: the newest `count` for each place and reason. */
export function newestOfEachKind(losses: readonly TraceEvent[], count = 1): TraceEvent[] {
  const countByKind = new Map<string, number>();
  return losses.filter((loss) => {
    const kind = JSON.stringify([loss.vhost, loss.queue ?? [loss.exchange], loss.event]);
    const before = countByKind.get(kind) ?? 0;
    countByKind.set(kind, before + 1);
    return before < count;
  });
}

export function loadRules(signal: AbortSignal): Promise<Rule[]> {
  return request(["trace", "rules"], { signal });
}

export function hasExchange(vhost: string, name: string): Promise<boolean> {
  return request(["exchanges", vhost, name]).then(() => true, (error) => {
    if (error instanceof ApiError && error.status === 404) return false;
    throw error;
  });
}

export function addRule(vhost: string, name: string, body: { exchange?: string; routing_key: string; seconds: number }): Promise<void> {
  return request(["trace", "rules", vhost, name], { method: "PUT", body, isNew: true });
}

export function endRule({ vhost, name }: Rule): Promise<void> {
  return request(["trace", "rules", vhost, name], { method: "DELETE" });
}
