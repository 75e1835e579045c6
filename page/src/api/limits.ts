/** Limits of users and of virtual hosts. */
import { ApiError, request } from "./client";

export type Scope = "user" | "vhost";

export const LIMITS = {
  user: ["max-connections", "max-channels", "max-publish-rate"],
  vhost: ["max-connections", "max-queues", "max-publish-rate", "max-stored-bytes"],
} as const satisfies Record<Scope, readonly string[]>;

export type LimitName = (typeof LIMITS)[Scope][number];

/** A publish rate that is no whole number in a second is a text, such as `100/m`. */
export async function loadLimits(of: Scope, name: string, signal: AbortSignal): Promise<Record<string, number | string>> {
  const [row] = await request<{ value: Record<string, number | string> }[]>([`${of}-limits`, name], { signal });
  return row?.value ?? {};
}

/** Set limits from form input; an empty value removes the limit. The error has a field for each rejected one. */
export async function setLimits(of: Scope, name: string, limits: ReadonlyMap<LimitName, string>): Promise<void> {
  const errors: Record<string, string> = {};
  for (const [limit, value] of limits) {
    const change = value === "" ? { method: "DELETE" } as const : { method: "PUT", body: { value: numberOrText(value) } } as const;
    try {
      await request([`${of}-limits`, name, limit], change);
    } catch (error) {
      if (!(error instanceof ApiError) || error.status !== 400) throw error;
      errors[limit] = error.message;
    }
  }
  if (Object.keys(errors).length > 0) throw new ApiError(400, "", errors);
}

/** Input that is no integer stays text, for the node to read or to reject. */
export function numberOrText(input: string): number | string {
  const number = Number(input);
  return input.trim() !== "" && Number.isSafeInteger(number) ? number : input;
}
