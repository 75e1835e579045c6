/** Which replicas a shard lacks. */
import type { Cluster } from "../../api/cluster";
import type { NodeRow, Shard } from "../../api/overview";

/** The replicas that each shard should have. A cluster that was founded with fewer nodes is meant to be so. */
export function replicasWanted({ replicas, members }: Pick<Cluster, "replicas" | "members">, nodes: readonly NodeRow[]): number {
  const hasTooFewNodes = nodes.some(({ alarms }) => alarms?.some(({ name }) => name === "few_replicas"));
  return hasTooFewNodes ? replicas : Math.min(replicas, members.filter(({ state }) => state === "active").length);
}

/** Those that are on no node yet. A learner is still being copied, so it does not count. */
export function missingOf({ group, replicas }: Shard, wanted: number): number {
  return group === 0 ? 0 : Math.max(wanted - replicas.filter(({ role }) => role !== "learner").length, 0);
}

/** Whether a replica that counts for the majority is down or missing. */
export function lacksReplica(shard: Shard, wanted: number): boolean {
  return missingOf(shard, wanted) > 0 || shard.replicas.some(({ role, is_up }) => role !== "learner" && !is_up);
}
