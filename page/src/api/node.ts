/** One node: what holds its memory, the space of its store, and its scrub. */
import { request } from "./client";

export interface Holder {
  holder: string;
  /** In English, as is the advice. */
  name: string;
  bytes: number;
  advice: string;
  /** The queue that has most of it. null: there is none, or the user may not enter its vhost. */
  vhost: string | null;
  queue: string | null;
  queue_bytes: number;
}

/** The last survey of one process. */
export interface ProcessMemory {
  process: string;
  /** Without the pages of files. The others add up to it. */
  used_bytes: number;
  program_bytes: number;
  freed_bytes: number;
  unexplained_bytes: number;
  /** The largest first. */
  holders: Holder[];
}

/** The sizes are null if no process of the node has told them. */
export interface Store {
  name: string;
  allocated_bytes: number | null;
  used_bytes: number | null;
  reclaimable_bytes: number | null;
  released_bytes: number | null;
  /** Since the node has started. */
  shrink: "idle" | "running" | "done" | "failed";
  error: string | null;
}

/** The running pass, or else the last one. */
export interface Scrub {
  name: string;
  state: "idle" | "running" | "failed";
  checked_bytes: number;
  total_bytes: number;
  ended_ms: number | null;
  found: number;
  unrepaired: number;
  /** The first that is not repaired, and what to do. */
  damage: string | null;
  error: string | null;
}

/** A process that is down, or is still counting, is missing. */
export async function loadMemory(node: string, signal: AbortSignal): Promise<ProcessMemory[]> {
  return (await request<{ processes: ProcessMemory[] }>(["nodes", node, "memory"], { signal })).processes;
}

export async function loadStore(node: string, signal: AbortSignal): Promise<Store | null> {
  return rowOf(node, await request<Store[]>(["cluster", "disks"], { signal }));
}

export async function beginShrink(node: string): Promise<Store | null> {
  return rowOf(node, await request<Store[]>(["cluster", "disks", "shrink"], { method: "POST", body: { names: [node] } }));
}

export async function loadScrub(node: string, signal: AbortSignal): Promise<Scrub | null> {
  return rowOf(node, await request<Scrub[]>(["cluster", "disks", "scrub"], { signal }));
}

export async function beginScrub(node: string): Promise<Scrub | null> {
  return rowOf(node, await request<Scrub[]>(["cluster", "disks", "scrub"], { method: "POST", body: { names: [node] } }));
}

function rowOf<Row extends { name: string }>(node: string, rows: readonly Row[]): Row | null {
  return rows.find(({ name }) => name === node) ?? null;
}
