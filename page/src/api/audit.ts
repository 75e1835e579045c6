/** The audit log: who has changed what. It needs the administrator tag. */
import { request } from "./client";
import type { Filters } from "./lists";

export const KINDS = [
  "queue", "exchange", "binding", "vhost", "vhost_metadata", "vhost_limits", "user", "user_limits", "permission", "topic_permission",
  "policy", "operator_policy", "parameter", "link", "definitions", "cluster", "node", "shard", "backup", "connection", "mqtt_session",
  "retained_message", "trace_rule", "firehose",
] as const;
export const ACTIONS = ["created", "changed", "deleted", "purged", "paused", "resumed"] as const;

export interface AuditRecord {
  id: string;
  at_ms: number;
  kind: string;
  action: string;
  vhost: string | null;
  name: string;
  /** null: the broker itself, because of `cause`. */
  user: string | null;
  cause: string | null;
  address: string | null;
  protocol: string | null;
  connection: string | null;
  node: string | null;
  /** Of a record that stands for many. */
  names: string[];
  before: Record<string, unknown> | null;
  after: Record<string, unknown> | null;
  /** As a sentence, without user and time. */
  text: string;
}

export interface AuditPage {
  /** Newest first. A page can be short, or even empty, and still have a next one. */
  items: AuditRecord[];
  next: string | null;
  /** false: older records are out of reach. */
  is_complete: boolean;
  /** Whose records up to that time have made room. null: the broker's. */
  displaced: { user: string | null; until_ms: number }[];
}

/** `page` is the `next` of the page before. */
export function loadAudit(filters: Filters, count: number, signal: AbortSignal): Promise<AuditPage> {
  const { text, actor, kind, action, vhost, name, temporary, until_ms, page: cursor } = filters;
  return request(["audit"], { query: { text, actor, kind, action, vhost, name, temporary, until_ms, cursor, count }, signal });
}
