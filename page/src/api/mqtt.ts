/** MQTT's sessions and retained messages. Each read is an entry in a shard's log, so of these the page watches only the sessions in view. */
import { request } from "./client";
import type { Message } from "./messages";

/** The exchange whose permissions count for topics. */
export const TOPIC_EXCHANGE = "amq.topic";
export const SHOWN_BYTES_MAX = 65_536;
const PAGE_SIZE = 50;

export interface CursorPage<Row> {
  items: Row[];
  /** null: this is the last page. */
  next: string | null;
}

export interface Level {
  level: string;
  topic: string;
  retained: boolean;
  topics_below: number;
}

export interface Retained extends Pick<Message, "payload" | "payload_encoding" | "payload_bytes"> {
  topic: string;
  qos: number;
  expires_at_ms: number | null;
  properties: { user_properties?: [string, string][] } & Record<string, unknown>;
}

export interface Session {
  client_id: string;
  user: string;
  connected: boolean;
  node: string | null;
  connection: string | null;
  /** The client's host and port. */
  address: string | null;
  protocol: string | null;
  /** These three are null if the node or the replicas that have the messages do not respond. */
  messages_ready: number | null;
  messages_unacknowledged: number | null;
  messages_total: number | null;
  session_expiry_s: number;
  expires_at_ms: number | null;
  queue: string | null;
  /** null: its node does not respond. */
  subscription_count: number | null;
  has_will: boolean;
}

export interface Subscription {
  filter: string;
  qos: number;
  no_local: boolean;
  retain_as_published: boolean;
  identifier: number | null;
}

export interface SessionDetails extends Session {
  subscriptions: Subscription[] | null;
}

export interface Publication {
  topic: string;
  payload: string;
  qos: number;
  retain: boolean;
}

/** `prefix` has the levels above, each with its slash. */
export function loadLevels(vhost: string, prefix: string, cursor: string, signal: AbortSignal): Promise<CursorPage<Level>> {
  return request(["mqtt", "topics", vhost], { query: { prefix, cursor, count: PAGE_SIZE }, signal });
}

export function loadRetained(vhost: string, topic: string, signal?: AbortSignal): Promise<Retained> {
  return request(["mqtt", "retained", vhost, topic], { query: { truncate: SHOWN_BYTES_MAX }, signal });
}

export function deleteRetained(vhost: string, topic: string): Promise<void> {
  return request(["mqtt", "retained", vhost, topic], { method: "DELETE" });
}

/** `routed` is null at QoS 0. */
export function publishToTopic(vhost: string, body: Publication): Promise<{ routed: boolean | null }> {
  return request(["mqtt", "publish", vhost], { method: "POST", body });
}

export function loadSessions(vhost: string, cursor: string, signal: AbortSignal): Promise<CursorPage<Session>> {
  return request(["mqtt", "sessions", vhost], { query: { cursor, count: PAGE_SIZE }, signal });
}

export function loadSession(vhost: string, clientId: string, signal?: AbortSignal): Promise<SessionDetails> {
  return request(["mqtt", "sessions", vhost, clientId], { signal });
}

export function deleteSession(vhost: string, clientId: string): Promise<void> {
  return request(["mqtt", "sessions", vhost, clientId], { method: "DELETE" });
}
