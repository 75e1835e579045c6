/** Tracks each shard's previous leader, so that a failover can be seen. */
import { signal } from "@preact/signals";

export interface LeaderChange {
  from: string;
  atMs: number;
}

/** By the number of the shard. */
export const leaderChanges = signal<ReadonlyMap<number, LeaderChange>>(new Map());
const lastLeaders = new Map<number, string>();

/** How long a change stays highlighted. */
const SHOWN_MS = 120_000;

export function recordLeaders(shards: readonly { group: number; leader: string | null }[], nowMs = Date.now()): void {
  const changes = new Map([...leaderChanges.value].filter(([, change]) => nowMs - change.atMs < SHOWN_MS));
  for (const { group, leader } of shards) {
    const before = lastLeaders.get(group);
    if (leader === null || leader === before) continue;
    lastLeaders.set(group, leader);
    if (before !== undefined) changes.set(group, { from: before, atMs: nowMs });
  }
  leaderChanges.value = changes;
}
