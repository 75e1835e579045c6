/** Queues and their consumers. */
import { request, requestTagged, type Tagged } from "./client";
import { listByName, listOf, type ListPage } from "./lists";
import type { Latencies, MessageStats } from "./stats";
import { writeOf, type Write } from "./effects";

export interface Queue extends Latencies {
  name: string;
  vhost: string;
  type: string;
  durable: boolean;
  auto_delete: boolean;
  exclusive: boolean;
  /** "running"; "paused": consumers get no messages; "down": no replica responds, so the numbers are absent. */
  state: string;
  /** Who has paused the consumers, and when, in ms since 1970. Absent: nobody. */
  pause?: { by: string; since_ms: number };
  arguments: Record<string, unknown>;
  /** The effective settings and their sources. Absent in lists. */
  settings: Record<string, QueueSetting>;
  /** Its arguments without effect. Absent in lists, as is `hidden_policies`. */
  ignored_arguments: { name: string; value: unknown; reason: string }[];
  /** Those that match it, but rank below the one that applies. */
  hidden_policies: { source: "policy" | "operator_policy"; policy: string }[];
  messages?: number;
  /** With the delayed ones, and those that it has yet to send to other queues. */
  messages_total?: number;
  messages_delayed?: number;
  message_bytes?: number;
  messages_ready?: number;
  messages_unacknowledged?: number;
  /** When the oldest ready message was enqueued, in seconds since 1970. */
  head_message_timestamp?: number | null;
  /** How many more messages it has than a minute ago; 0 unless that number has risen steadily. */
  messages_growth: number;
  /** Such as "ttl" and "mqtt". */
  features: string[];
  consumers?: number;
  message_stats: MessageStats;
  /** null: the queue is exclusive. */
  shard: number | null;
  leader: string | null;
  online: string[];
  members: string[];
  /** Absent while it is down. */
  books?: Books;
  waiting_dead_letters?: WaitingLetters;
  /** Those of the last five to ten minutes. */
  messages_lost_recently?: number;
  order?: Order;
  deduplication?: Deduplication;
  fairness?: Fairness;
  /** Why the ready messages of a fair or limited queue wait: an argument, or a word such as "no_credit". */
  held_by?: string;
  stream?: Stream;
  retained?: Retained;
}

export interface Order {
  busy_keys: number;
  messages_waiting: number;
  /** The keys of the backlog are being read. */
  rekeying: boolean;
}

export interface Fairness {
  by: string;
  /** Ready messages that take no turns yet. */
  messages_unindexed: number;
  rekeying: boolean;
}

/** Those of the first and the last message are null while there is none. */
export interface Stream {
  first_offset: number | null;
  last_offset: number | null;
  next_offset: number;
  first_at_ms: number | null;
  last_at_ms: number | null;
  /** Of its named readers. */
  max_lag: number;
}

export interface Retained {
  messages: number;
  oldest_ms: number | null;
  /** The last one. */
  replay: { state: "running" | "done" | "cancelled"; total: number; remaining: number; by: string; started_ms: number } | null;
}

/** Only a queue with x-dedup-window has the times. */
export interface Deduplication {
  ids: number;
  max_ids: number;
  oldest_at_ms: number | null;
  evicted_early: number;
  evicted_early_at_ms: number | null;
  lasted_ms: number | null;
}

/** By reason; a reason without messages is absent. */
export type Counts = Readonly<Record<string, number>>;

/** opening + received + replayed = waiting + left. */
export interface Books {
  since_ms: number;
  opening: number;
  received: number;
  replayed: number;
  waiting: number;
  left: Counts;
  /** The part of `left` that went into the outbox. */
  dead_lettered: Counts;
  outbox: { waiting: number; left: Counts };
  /** Gone, although no consumer finished and no operator removed them. */
  lost: Counts;
  last_lost_at_ms: number | null;
  /** false: some messages bypass the queue. */
  is_complete: boolean;
}

/** Dead letters that cannot go now. */
export interface WaitingLetters {
  holds_up_publishers: boolean;
  causes: { reason: string; target: string | null; messages: number; oldest_at_ms: number; problem: string; remedy: string }[];
}

export interface QueueSetting {
  value: unknown;
  /** "change": an argument that was changed at runtime. */
  source: "argument" | "change" | "policy" | "operator_policy";
  /** The name of the policy. */
  policy: string | null;
  /** Why it is dormant, or loses to another setting. */
  no_effect?: string;
  /** The other values that its sources have for it. */
  overrides?: QueueSetting[];
}

export interface Consumer {
  consumer_tag: string;
  queue: { name: string; vhost: string };
  prefetch_count: number;
  active: boolean;
  /** Of a stream's reader. */
  stream?: { offset: number; lag: number; missed: number };
  ack_required: boolean;
  messages_unacknowledged?: number;
  /** When its oldest unacked message was delivered, in ms since 1970; absent if it has none. */
  held_since_ms?: number;
  state: "stuck" | "slow" | "healthy" | "idle";
  state_reason: string | null;
  beyond_end?: { offset: number; next_offset: number };
  without_progress_ms: number;
  oldest_unacked_ms: number | null;
  ack_rate: number;
  client_name: string | null;
  channel_details: { connection_name: string; number: number; user: string; node: string };
}

export const QUEUES = listByName<Queue>("queues", [
  "name", "vhost", "state", "messages_ready", "messages_unacknowledged", "head_message_timestamp", "consumers", "leader",
  "shard", "exclusive", "auto_delete", "features", "messages_growth", "members", "online",
  "message_stats.publish_details.rate", "message_stats.deliver_get_details.rate", "messages_lost_recently", "held_by",
]);

export const CONSUMERS = listOf<Consumer>("consumers");

/** The longest of the queues that grow, and how many grow. */
export function loadGrowing(count: number, signal: AbortSignal): Promise<ListPage<Queue>> {
  const columns = "name,vhost,messages_ready,messages_growth,consumers";
  return request(["queues"], { query: { only: "growing", sort: "messages", sort_reverse: "true", page: 1, page_size: count, columns }, signal });
}

/** The queues whose first ready message is the oldest. Empty ones come last. */
export function loadOldest(count: number, signal: AbortSignal): Promise<ListPage<Queue>> {
  const [sort, columns] = ["head_message_timestamp", "name,vhost,head_message_timestamp"];
  return request(["queues"], { query: { sort, page: 1, page_size: count, columns }, signal });
}

/** How long its oldest ready message has waited; null if it has none. */
export function oldestAgeMs({ head_message_timestamp: oldestS }: Queue, atMs = Date.now()): number | null {
  return oldestS ? Math.max(0, atMs - 1000 * oldestS) : null;
}

/** How often to ask for a list for which the node reads all of its `queues`. */
export function scanIntervalMs(queues: number): number {
  return queues > 1000 ? 60_000 : 5000;
}

/** The queues that have lost the most messages recently, and how many have lost any. */
export function loadLosing(count: number, signal: AbortSignal): Promise<ListPage<Queue>> {
  const [sort, columns] = ["messages_lost_recently", "name,vhost,messages_lost_recently,books"];
  return request(["queues"], { query: { only: "losing", sort, sort_reverse: "true", page: 1, page_size: count, columns }, signal });
}

export function loadQueue(vhost: string, name: string, signal?: AbortSignal): Promise<Queue & Tagged> {
  return requestTagged(["queues", vhost, name], { signal });
}

export function loadConsumers(vhost: string, name: string, signal: AbortSignal): Promise<Consumer[]> {
  return request(["queues", vhost, name, "consumers"], { signal });
}

export function queueDeclaration(vhost: string, name: string, args: Readonly<Record<string, unknown>>): Write {
  return writeOf(["queues", vhost, name], { method: "PUT", body: { durable: true, arguments: args }, isNew: true });
}

/** null restores the argument's declared value. */
export function argumentChange({ vhost, name, etag }: Queue & Tagged, argument: string, value: unknown): Write {
  return writeOf(["queues", vhost, name], { method: "PATCH", body: { arguments: { [argument]: value } }, ifMatch: etag });
}

export function pauseQueue(vhost: string, name: string, isPaused: boolean): Promise<void> {
  return request(["queues", vhost, name, "pause"], { method: isPaused ? "PUT" : "DELETE" });
}
