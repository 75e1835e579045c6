/** The overview's data: `/api/overview`, and with the monitoring tag `/api/nodes`, `/api/status` and `/api/cluster`. */
import { historyFor, type Row } from "../state/history";
import { recordLeaders } from "../state/leader-changes";
import { recordNodeNames } from "../state/node-names";
import { isMonitor } from "../state/session";
import { request } from "./client";
import type { Cluster } from "./cluster";
import type { Consumer } from "./queues";
import { seed } from "./samples";
import type { Retirement } from "./standby";
import { rate, type Latencies, type Latency, type MessageStats } from "./stats";

export interface Overview extends Latencies {
  cluster_name: string;
  product_version: string;
  object_totals: { connections: number; channels: number; exchanges: number; queues: number; consumers: number };
  queue_totals: {
    messages: number; messages_ready: number; messages_unacknowledged: number; messages_in_streams: number; messages_lost_recently?: number;
  };
  message_stats: MessageStats;
  /** The queues in which messages wait for a second or more, the longest wait first. */
  longest_waits: { vhost: string; name: string; time_in_queue: Latency }[];
  stuck_consumers: { count: number; worst: Consumer[]; unanswered_nodes: string[] };
  /** The node has a listener for MQTT, or the cluster has had an MQTT client. */
  mqtt_enabled?: boolean;
  /** Those whose messages and consumers are missing in the totals. */
  unreachable_shards?: number[];
  retirement?: Retirement | null;
}

/** A node that does not run has only its name. */
export interface NodeRow {
  name: string;
  running: boolean;
  uptime?: number;
  /** The rate is in milliseconds a second. */
  cpu_ms_details?: { rate: number };
  /** The share of the time in which its busiest event loop has work. */
  loop_busy?: number;
  mem_used?: number;
  mem_limit?: number;
  mem_alarm?: boolean;
  disk_free?: number;
  disk_free_limit?: number;
  disk_free_alarm?: boolean;
  sockets_used?: number;
  alarms?: Alarm[];
  applications?: { name: string; version: string }[];
  /** Absent if the node has only one. */
  processes?: Pick<NodeRow, "name" | "running" | "mem_used" | "mem_limit">[];
  /** Lagging replicas of the shards that this node leads. */
  behind?: { group: number; node: string; lag: number }[];
}

export interface Alarm {
  name: string;
  text: string;
  since_ms: number;
  /** The nodes that are down, if that is its cause. */
  down: string[];
}

export interface Shard {
  group: number;
  leader: string | null;
  queues: number;
  replicas: { node: string; role: "leader" | "voter" | "learner"; is_up: boolean }[];
}

export interface Status {
  node: string;
  shards: Shard[];
  /** Risks in how the cluster is set up. */
  warnings: { name: string; text: string }[];
  /** null: the node is no member yet. */
  upgrade: Upgrade | null;
}

/** The lists but `cures` have the names of nodes. All are empty when no upgrade is under way. */
export interface Upgrade {
  held_by: string[];
  not_held_by: string[];
  older: string[];
  down: string[];
  /** What this release corrects only when the upgrade has ended. */
  cures: string[];
}

export interface ClusterOverview extends Overview {
  /** null: the user may not see them. */
  nodes: NodeRow[] | null;
  status: Status | null;
  cluster: Cluster | null;
}

export async function loadNodeNames(signal: AbortSignal): Promise<string[]> {
  return (await request<NodeRow[]>(["nodes"], { query: { columns: "name" }, signal })).map(({ name }) => name);
}

export async function loadShards(signal: AbortSignal): Promise<Shard[]> {
  return (await request<Status>(["status"], { signal })).shards.filter(({ group }) => group > 0);
}

export const OVERVIEW = "overview";

export async function loadOverview(signal: AbortSignal): Promise<ClusterOverview> {
  const history = historyFor(OVERVIEW);
  const [overview, nodes, status, cluster, stored] = await Promise.all([
    request<Overview>(["overview"], { signal }),
    isMonitor() ? request<NodeRow[]>(["nodes"], { signal }) : null,
    isMonitor() ? request<Status>(["status"], { signal }) : null,
    isMonitor() ? request<Cluster>(["cluster"], { signal }) : null,
    // Without the signal, so that it is loaded once and not watched.
    isMonitor() && history.isOld() ? request<{ rows: Row[] }>(["history"]) : null,
    isMonitor() ? null : seed(history, ["overview"]),
  ]);
  recordNodeNames(nodes?.map(({ name }) => name) ?? []);
  recordLeaders(status?.shards ?? []);
  if (stored !== null) history.begin(stored.rows);
  const { message_stats: stats, queue_totals: totals } = overview;
  history.add([
    rate(stats, "publish"), rate(stats, "deliver_get"), rate(stats, "ack"),
    ...(overview.unreachable_shards ? [null, null] : [totals.messages_ready, totals.messages_unacknowledged]),
  ]);
  return { ...overview, nodes, status, cluster };
}
