/** Export and import of definitions. */
import { fetchResponse, request } from "./client";
import type { Effects } from "./effects";

export type Entity = Record<string, unknown>;

export interface Change {
  action: "add" | "change";
  /** Such as "queue". */
  kind: string;
  name?: string;
  before: Entity | null;
  after: Entity;
}

export interface ImportWarning extends Entity {
  kind: string;
  reason: string;
}

/** What an import would do. */
export interface Plan extends Effects {
  /** Entries of the file that are skipped. */
  left_out: ImportWarning[];
  no_effect: ImportWarning[];
  changes: Change[];
  /** The number of unchanged entities, by kind. */
  same: Record<string, number>;
}

/** An empty `vhost` means the whole cluster. */
export async function exportDefinitions(vhost: string): Promise<Blob> {
  return (await fetchResponse(pathOf(vhost))).blob();
}

export function planImport(file: Blob, vhost: string): Promise<Plan> {
  return request(pathOf(vhost), { method: "POST", query: { dry_run: "true" }, body: file });
}

export async function importDefinitions(file: Blob, vhost: string): Promise<void> {
  await request(pathOf(vhost), { method: "POST", body: file });
}

function pathOf(vhost: string): string[] {
  return vhost === "" ? ["definitions"] : ["definitions", vhost];
}
