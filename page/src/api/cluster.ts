/** The members of the cluster, and their moves. */
import { request } from "./client";
import type { Site } from "./standby";

export interface Member {
  name: string;
  state: "joining" | "active" | "leaving";
  host: string;
  zone: string;
  /** In how many groups. */
  votes: number;
  votes_wanted: number;
  /** Phrased to follow the name, or empty. */
  note: string;
  move: Move | null;
  /** Empty if the node has only one. */
  processes: { name: string; is_up: boolean }[];
}

export interface Move {
  kind: "join" | "drain" | "replace" | "rebalance";
  node: string | null;
  /** null: the node that joins does not answer. */
  groups_done: number | null;
  groups: number;
  copied_bytes: number | null;
  waits_for: string;
}

export interface QueueMove {
  /** Both are null unless the user may enter the virtual host. */
  vhost: string | null;
  queue: string | null;
  from_shard: number;
  to_shard: number;
  reason: string;
  /** With its queue, it identifies the move. */
  since_ms: number;
  state: string;
  /** Both are null until the copy runs. */
  percent: number | null;
  copied_bytes: number | null;
  waits_for: string;
}

/** Where a queue is, and where it is going. */
export interface Whereabouts {
  /** null: the queue is exclusive. */
  shard: number | null;
  move: QueueMove | null;
  given_up: { since_ms: number; cause: string } | null;
}

/** With neither, the node chooses a shard with room. */
export interface Destination {
  shard?: number;
  /** A queue whose shard it shall share. */
  with?: string;
}

export interface Cluster {
  /** The node that serves the page. */
  node: string;
  replicas: number;
  failures_tolerated: number;
  last_backup_ms: number | null;
  standby: Site | null;
  members: Member[];
  moves: Move[];
  /** The latest nodes that have left. */
  removed: { name: string }[];
  queue_moves: QueueMove[];
  why_no_moves: string[];
}

export function drain(name: string): Promise<void> {
  return request(["cluster", "members", name, "drain"], { method: "PUT" });
}

export function undrain(name: string): Promise<void> {
  return request(["cluster", "members", name, "drain"], { method: "DELETE" });
}

export function loadWhereabouts(vhost: string, queue: string, signal: AbortSignal): Promise<Whereabouts> {
  return request(["queues", vhost, queue, "move"], { signal });
}

export function beginMove(vhost: string, queue: string, body: Destination): Promise<Whereabouts> {
  return request(["queues", vhost, queue, "move"], { method: "POST", body });
}

export function cancelMove(vhost: string, queue: string): Promise<void> {
  return request(["queues", vhost, queue, "move"], { method: "DELETE" });
}
