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

/** What happens to the password of a user who exists. */
export function passwordChangeOf({ before, after }: Change): "changed" | "removed" | null {
  if (before === null || before["password_hash"] === after["password_hash"]) return null;
  return after["password_hash"] ? "changed" : "removed";
}

/** Whether two dry runs of one file would change the same. A password in the file gets a new hash in each. */
export function hasSameChanges(one: Plan, other: Plan): boolean {
  const summaryOf = (plan: Plan) => JSON.stringify(plan.changes.map((each) => [keyOf(each), each.before, differencesOf(each)]));
  return summaryOf(one) === summaryOf(other);
}

/** The changes of a plan that were made, and the others. `rest` is the plan of the same file after the import. */
export function splitChanges(plan: Plan, rest: Plan): { made: Change[]; missing: Change[] } {
  const missing = new Set(rest.changes.map(keyOf));
  return {
    made: plan.changes.filter((each) => !missing.has(keyOf(each))),
    missing: plan.changes.filter((each) => missing.has(keyOf(each))),
  };
}

function keyOf(change: Change): string {
  return JSON.stringify([change.kind, identityOf(change)]);
}

export function nameOf(entity: object): string {
  return identityOf(entity).map((value) => (typeof value === "string" ? value : JSON.stringify(value))).join("  ");
}

/** All identifying fields, since a binding has no name. */
function identityOf(entity: object): unknown[] {
  const { kind: _kind, action: _action, before: _before, after: _after, reason: _reason, ...names } = entity as Entity;
  return Object.values(names);
}
