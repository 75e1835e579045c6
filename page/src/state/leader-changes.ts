/** Remembers which node has led a shard before, so that people see leadership move. */
import { signal } from "@preact/signals";

export interface Move {
  from: string;
  atMs: number;
}

/** By the number of the shard. */
export const moves = signal<ReadonlyMap<number, Move>>(new Map());
const known = new Map<number, string>();

/** A move is shown for so long. */
const SHOWN_MS = 120_000;

export function noteLeaders(shards: readonly { group: number; leader: string | null }[], nowMs = Date.now()): void {
  const found = new Map([...moves.value].filter(([, move]) => nowMs - move.atMs < SHOWN_MS));
  for (const { group, leader } of shards) {
    const before = known.get(group);
    if (leader === null || leader === before) continue;
    known.set(group, leader);
    if (before !== undefined) found.set(group, { from: before, atMs: nowMs });
  }
  moves.value = found;
}
