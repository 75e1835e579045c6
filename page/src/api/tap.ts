/** Taps: copies of what is published to an exchange or a topic. The nodes keep one only while it is polled. */
import { request } from "./client";
import type { Message } from "./messages";

export interface TappedMessage extends Pick<Message, "payload" | "payload_encoding" | "payload_bytes" | "amqp10"> {
  published_at_ms: number;
  truncated: boolean;
  /** Whether a queue or a subscriber has matched. */
  routed: boolean;
  properties: { headers?: Record<string, unknown>; user_properties?: [string, string][] } & Record<string, unknown>;
  /** Of an exchange. */
  routing_key?: string;
  /** These three: of a topic. */
  topic?: string;
  qos?: number;
  retain?: boolean;
}

/** What has come since the last poll. */
export interface TapReading {
  /** Oldest first. */
  messages: TappedMessage[];
  /** Those that came behind `messages`, and were above the limits. */
  skipped: number;
  /** Nodes that watch only from now on. */
  started: string[];
  unreachable: string[];
}

export type PollTap = (pattern: string, signal: AbortSignal) => Promise<TapReading>;

/** One for each browser tab, so a new view replaces the one before. `crypto.randomUUID` needs HTTPS. */
const id = crypto.getRandomValues(new Uint32Array(3)).join("-");

export function exchangeTap(vhost: string, exchange: string): PollTap {
  return (routing_key, signal) => request(["exchanges", vhost, exchange, "tap"], { method: "POST", body: { id, routing_key }, signal });
}

export function topicTap(vhost: string): PollTap {
  return (filter, signal) => request(["mqtt", "tap", vhost], { method: "POST", body: { id, filter }, signal });
}
