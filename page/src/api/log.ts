/** The tail of the nodes' logs, and how much they write. */
import { request, requestTagged, type Tagged } from "./client";
import type { Filters } from "./lists";

export const AREAS = ["logins", "changes", "clients", "links", "cluster", "disk", "tls", "node"] as const;
export const LEVELS = ["debug", "info", "warning", "error"] as const;
const LEVELS_PARAMETER = "log_levels";
/** The limit after "Show more". */
export const LINES_MAX = 1000;
const LINES_DEFAULT = 200;

export interface Line {
  node: string;
  /** A sequence number per node, since its start. */
  number: number;
  at_ms: number;
  level: string;
  area: string;
  message: string;
}

export interface Log {
  /** The newest comes first. */
  lines: Line[];
  /** Unreachable nodes, whose lines are missing. */
  unreachable: string[];
  /** There may be more lines. */
  isTruncated: boolean;
}

export async function loadLog({ text, level, area, node, count }: Filters, signal: AbortSignal): Promise<Log> {
  const limit = Math.min(Number(count) || LINES_DEFAULT, LINES_MAX);
  const log = await request<Omit<Log, "isCut">>(["log"], { query: { text, level, area, node, count: limit }, signal });
  return { ...log, isTruncated: log.lines.length === limit && limit < LINES_MAX };
}

/** `etag` is empty if no level was ever set. */
export interface Levels extends Tagged {
  /** By area. One that is missing has the level of the configuration. */
  value: Readonly<Record<string, string>>;
}

export async function loadLevels(signal?: AbortSignal): Promise<Levels> {
  const parameters = await request<{ name: string }[]>(["global-parameters"], { query: { columns: "name" }, signal });
  const isSet = parameters.some(({ name }) => name === LEVELS_PARAMETER);
  return isSet ? requestTagged<Levels>(["global-parameters", LEVELS_PARAMETER], { signal }) : { value: {}, etag: "" };
}

export function saveLevels(value: Levels["value"], { etag }: Levels): Promise<void> {
  const condition = etag === "" ? { isNew: true } : { ifMatch: etag };
  return request(["global-parameters", LEVELS_PARAMETER], { method: "PUT", body: { value }, ...condition });
}
