/** Client connections, on all nodes. */
import { request } from "./client";
import { listOf } from "./lists";
import type { Consumer } from "./queues";
import type { MessageStats } from "./stats";
import { isAdministrator, login } from "../state/session";

export interface Connection {
  name: string;
  /** The client's `connection_name` property. */
  user_provided_name?: string;
  /** Of an MQTT client. */
  client_id?: string;
  protocol: string;
  user: string;
  vhost: string;
  node: string;
  channels: number;
  recv_oct_details: { rate: number };
  send_oct_details: { rate: number };
}

export interface ConnectionDetails extends Connection {
  state: string;
  /** Of an AMQP 1.0 client. */
  container_id?: string;
  /** In ms since 1970. */
  connected_at: number;
  client_properties: Record<string, unknown>;
}

export interface Channel {
  number: number;
  confirm: boolean;
  transactional: boolean;
  messages_unacknowledged: number;
  messages_unconfirmed: number;
  message_stats: MessageStats;
}

interface SessionLink {
  handle: number;
  link_name: string;
  credit: number;
  delivery_count: number;
}

/** Of AMQP 1.0. The client publishes on incoming links, and consumes on outgoing ones. */
export interface Session {
  channel_number: number;
  remote_incoming_window: number;
  outgoing_unsettled_deliveries: number;
  /** It has a link to the transaction coordinator. */
  transactional?: boolean;
  messages_uncommitted: number;
  acks_uncommitted: number;
  incoming_links: (SessionLink & { target_address: string | null; coordinator?: boolean; unconfirmed_messages: number })[];
  outgoing_links: (SessionLink & { source_address: string | null; queue_name: string })[];
}

/** Of the stream protocol. A compressed batch counts once. */
export interface Publisher {
  publisher_id: number;
  /** The name by which it is deduplicated; empty: none. */
  reference: string;
  queue: { name: string; vhost: string };
  published: number;
  confirmed: number;
  errored: number;
}

export interface OpenConnection {
  connection: ConnectionDetails;
  channels: Channel[];
  /** null: the protocol has none. */
  sessions: Session[] | null;
  /** null: the protocol declares none. */
  publishers: Publisher[] | null;
  consumers: Consumer[];
}

export const CONNECTIONS = listOf<Connection>("connections", [
  "name", "user_provided_name", "client_id", "protocol", "user", "vhost", "node", "channels", "recv_oct_details.rate", "send_oct_details.rate",
]);

export async function loadConnection(name: string, signal: AbortSignal): Promise<OpenConnection> {
  const [connection, channels, consumers] = await Promise.all([
    request<ConnectionDetails>(["connections", name], { signal }),
    request<Channel[]>(["connections", name, "channels"], { signal }),
    request<Consumer[]>(["connections", name, "consumers"], { signal }),
  ]);
  const sessions = connection.protocol === "AMQP 1-0" ? await request<Session[]>(["connections", name, "sessions"], { signal }) : null;
  const publishers = connection.protocol === "stream"
    ? await request<Publisher[]>(["stream", "connections", connection.vhost, name, "publishers"], { signal })
    : null;
  return { connection, channels: channels.sort((a, b) => a.number - b.number), sessions, publishers, consumers };
}

/** The monitoring tag shows all connections, but allows closing only one's own. */
export function mayClose({ user }: Connection): boolean {
  return isAdministrator() || user === login.value?.user;
}

/** What its client calls itself, or else its address. */
export function clientNameOf(connection: Connection): string {
  return connection.user_provided_name || connection.client_id || connection.name;
}

export function closeConnection(name: string, reason: string): Promise<void> {
  // A browser sends each character of a header as one byte, and the node reads UTF-8.
  const bytes = String.fromCharCode(...new TextEncoder().encode(reason));
  return request(["connections", name], { method: "DELETE", headers: { "X-Reason": bytes } });
}
