/** Dry runs: what a change would drop or switch off. */
import { request, type RequestOptions } from "./client";

export interface Warning {
  /** Such as "queue". */
  kind: string;
  vhost: string;
  name: string;
  reason: string;
}

/** The warnings of a request, which is not made. */
export async function dryRun(path: readonly string[], options: RequestOptions): Promise<Warning[]> {
  return (await request<{ warnings: Warning[] }>(["dry-run", ...path], options)).warnings;
}
