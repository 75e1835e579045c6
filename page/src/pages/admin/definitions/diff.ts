/** What an import changes, in a few words. */
import type { Change, Plan, Thing } from "../../../api/definitions";

export interface Difference {
  key: string;
  before: string;
  after: string;
}

const SECRETS = ["password_hash", "hashing_algorithm"];

/** The values that change. Those of passwords tell nobody anything, and are left out. */
export function differencesOf({ before, after }: Change): Difference[] {
  return Object.keys(after)
    .filter((key) => !SECRETS.includes(key) && JSON.stringify(before?.[key]) !== JSON.stringify(after[key]))
    .map((key) => ({ key, before: JSON.stringify(before?.[key]) ?? "–", after: JSON.stringify(after[key]) }));
}

/** The plan of the same file once it is imported. */
export function afterImport(plan: Plan): Plan {
  const same = { ...plan.same };
  for (const { kind } of plan.changes) same[kind] = (same[kind] ?? 0) + 1;
  return { ...plan, changes: [], same };
}

/** What tells a thing from others of its kind: a binding has no name. */
export function nameOf(thing: Thing): string {
  const { kind: _kind, action: _action, before: _before, after: _after, reason: _reason, ...names } = thing;
  return Object.values(names).map((value) => (typeof value === "string" ? value : JSON.stringify(value))).join("  ");
}
