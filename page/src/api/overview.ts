/** What the overview shows: `/api/overview`, and for users who may see nodes `/api/nodes` and `/api/status`. */
import { historyOf, type Row } from "../state/history";
import { noteLeaders } from "../state/leader-changes";
import { isMonitor } from "../state/session";
import { ask } from "./client";
import { rate, type MessageStats } from "./stats";

export interface Overview {
  cluster_name: string;
  product_version: string;
  object_totals: { connections: number; channels: number; exchanges: number; queues: number; consumers: number };
  queue_totals: { messages: number; messages_ready: number; messages_unacknowledged: number };
  message_stats: MessageStats;
}

/** A node that does not run has only its name. */
export interface NodeRow {
  name: string;
  running: boolean;
  uptime?: number;
  mem_used?: number;
  mem_limit?: number;
  mem_alarm?: boolean;
  disk_free?: number;
  disk_free_alarm?: boolean;
  sockets_used?: number;
  alarms?: Alarm[];
  /** Copies of the shards that this node leads, as far as they lack entries. */
  behind?: { group: number; node: string; lag: number }[];
}

export interface Alarm {
  name: string;
  text: string;
  since_ms: number;
}

export interface Shard {
  group: number;
  leader: string | null;
  queues: number;
}

export interface Status {
  node: string;
  shards: Shard[];
}

export interface Seen extends Overview {
  /** null: the user may not see them. */
  nodes: NodeRow[] | null;
  status: Status | null;
}

export async function loadNodeNames(signal: AbortSignal): Promise<string[]> {
  return (await ask<NodeRow[]>(["nodes"], { query: { columns: "name" }, signal })).map(({ name }) => name);
}

export const OVERVIEW = "overview";

export async function loadOverview(signal: AbortSignal): Promise<Seen> {
  const history = historyOf(OVERVIEW);
  const [overview, nodes, status, remembered] = await Promise.all([
    ask<Overview>(["overview"], { signal }),
    isMonitor() ? ask<NodeRow[]>(["nodes"], { signal }) : null,
    isMonitor() ? ask<Status>(["status"], { signal }) : null,
    // Once, so it has no signal by which it would be asked for again and again.
    isMonitor() && history.isOld() ? ask<{ rows: Row[] }>(["history"]) : null,
  ]);
  noteLeaders(status?.shards ?? []);
  if (remembered !== null) history.begin(remembered.rows);
  const { message_stats: stats, queue_totals: totals } = overview;
  history.add([
    rate(stats, "publish"), rate(stats, "deliver_get"), rate(stats, "ack"),
    totals.messages_ready, totals.messages_unacknowledged,
  ]);
  return { ...overview, nodes, status };
}
