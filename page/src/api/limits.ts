/** Limits of users and of virtual hosts. */
import { request, requestTagged, type Tagged } from "./client";

export type Scope = "user" | "vhost";

export const LIMITS = {
  user: ["max-connections", "max-channels", "max-publish-rate"],
  vhost: ["max-connections", "max-queues", "max-publish-rate", "max-stored-bytes"],
} as const satisfies Record<Scope, readonly string[]>;

export type LimitName = (typeof LIMITS)[Scope][number];

export interface Limits extends Tagged {
  /** A publish rate that is no whole number in a second is a text, such as `100/m`. */
  values: Partial<Record<LimitName, number | string>>;
}

export async function loadLimits(of: Scope, name: string, signal?: AbortSignal): Promise<Limits> {
  // A list of at most one row.
  const { 0: row, etag } = await requestTagged<{ value: Limits["values"] }[]>([`${of}-limits`, name], signal === undefined ? {} : { signal });
  return { values: row?.value ?? {}, etag };
}

/** Sets all of these limits or none. An empty input removes its limit. The error has a field for each invalid one. */
export function setLimits(of: Scope, name: string, inputs: readonly (readonly [string, string])[], { etag }: Tagged): Promise<void> {
  const value = Object.fromEntries(inputs.map(([limit, input]) => [limit, input.trim() === "" ? null : numberOrText(input)]));
  return request([`${of}-limits`, name], { method: "PATCH", body: { value }, ifMatch: etag });
}

/** Input that is no integer stays text, for the node to read or to reject. */
export function numberOrText(input: string): number | string {
  const number = Number(input);
  return input.trim() !== "" && Number.isSafeInteger(number) ? number : input;
}
