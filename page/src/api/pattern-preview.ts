/** Previews the names that a pattern matches. */
import { request } from "./client";

export interface MatchList {
  count: number;
  /** Truncated; `count` has the total. */
  names: string[];
}

export type Matches = Partial<Record<"queues" | "exchanges" | "routing_keys", MatchList>>;

/** What a pattern belongs to: a permission, a policy or a topic permission. */
export interface PatternContext {
  vhost: string;
  /** A policy's `apply-to`. Absent for a permission. */
  applyTo?: string;
  /** Set for a topic permission, whose pattern matches routing keys. */
  topic?: { exchange: string; user: string };
}

export function loadMatches(pattern: string, { vhost, applyTo, topic }: PatternContext, signal: AbortSignal): Promise<Matches> {
  return topic === undefined
    ? request(["matches", vhost], { query: { pattern, "apply-to": applyTo }, signal })
    : request(["matches", vhost, topic.exchange], { query: { pattern, user: topic.user }, signal });
}
