/** Previews the names that a pattern matches. */
import { request } from "./client";

export interface MatchList {
  count: number;
  /** Truncated; `count` has the total. */
  names: string[];
}

export type Matches = Partial<Record<"queues" | "exchanges" | "routing_keys", MatchList>> & {
  /** Those that match, but stay with another policy. */
  kept?: (MatchList & { policy: string })[];
};

/** What a pattern belongs to: a permission, a policy or a topic permission. */
export interface PatternContext {
  vhost: string;
  /** A policy's `apply-to`. Absent for a permission. */
  applyTo?: string;
  /** With this, a policy's matches are only those that it would apply to. */
  rank?: { policy: string; priority: string; isOperator: boolean } | undefined;
  /** Set for a topic permission, whose pattern matches routing keys. */
  topic?: { exchange: string; user: string };
}

export function loadMatches(pattern: string, { vhost, applyTo, rank, topic }: PatternContext, signal: AbortSignal): Promise<Matches> {
  const ranked = rank && { policy: rank.policy, priority: rank.priority, operator: String(rank.isOperator) };
  return topic === undefined
    ? request(["matches", vhost], { query: { pattern, "apply-to": applyTo, ...ranked }, signal })
    : request(["matches", vhost, topic.exchange], { query: { pattern, user: topic.user }, signal });
}
