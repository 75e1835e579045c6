/** All that was set up, as one file. */
import { answerTo, ask } from "./client";

export type Thing = Record<string, unknown>;

export interface Change {
  action: "add" | "change";
  /** Such as "queue". */
  kind: string;
  name?: string;
  before: Thing | null;
  after: Thing;
}

export interface Remark extends Thing {
  kind: string;
  reason: string;
}

/** The parts of a file that do not do what they say. A node of an earlier release names only what it leaves out. */
export interface Remarks {
  left_out: Remark[];
  no_effect?: Remark[];
}

/** What an import would do. */
export interface Plan extends Remarks {
  changes: Change[];
  /** How many things of each kind are in the cluster as the file has them. */
  same: Record<string, number>;
}

/** Args: vhost: only what is in it; empty: everything. */
export async function exportDefinitions(vhost: string): Promise<Blob> {
  return (await answerTo(pathOf(vhost))).blob();
}

export function planImport(file: Blob, vhost: string): Promise<Plan> {
  return ask(pathOf(vhost), { method: "POST", query: { dry_run: "true" }, body: file });
}

/** Null: there is nothing to remark. */
export function importDefinitions(file: Blob, vhost: string): Promise<Remarks | null> {
  return ask(pathOf(vhost), { method: "POST", body: file });
}

function pathOf(vhost: string): string[] {
  return vhost === "" ? ["definitions"] : ["definitions", vhost];
}
