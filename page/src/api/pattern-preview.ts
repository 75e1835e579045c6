/** What a pattern finds, while somebody writes it. */
import { ask } from "./client";

export interface Found {
  count: number;
  /** The first ones. */
  names: string[];
}

/** Things of some kinds. */
export type Matches = Partial<Record<"queues" | "exchanges" | "routing_keys", Found>>;

/** What a pattern is for. A part that does not fit is left out. */
export interface PatternPlace {
  vhost: string;
  /** Of a policy. Without it, the pattern is one of a permission. */
  applyTo?: string;
  /** The pattern is one for the routing keys of this user at this exchange. */
  topic?: { exchange: string; user: string };
}

export function loadMatches(pattern: string, { vhost, applyTo, topic }: PatternPlace, signal: AbortSignal): Promise<Matches> {
  return topic === undefined
    ? ask(["matches", vhost], { query: { pattern, "apply-to": applyTo }, signal })
    : ask(["matches", vhost, topic.exchange], { query: { pattern, user: topic.user }, signal });
}
