/** The differences that an import would make. */
import type { Change, Plan, Entity } from "../../../api/definitions";

export interface Difference {
  key: string;
  before: string;
  after: string;
}

const SECRETS = ["password_hash", "hashing_algorithm"];

/** The fields that change, without password hashes. */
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

/** All identifying fields, since a binding has no name. */
export function nameOf(entity: Entity): string {
  const { kind: _kind, action: _action, before: _before, after: _after, reason: _reason, ...names } = entity;
  return Object.values(names).map((value) => (typeof value === "string" ? value : JSON.stringify(value))).join("  ");
}
