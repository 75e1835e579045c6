/** The permissions of the user who is logged in. */
import { request } from "./client";

export const ACTIONS = ["configure", "write", "read"] as const;
export type Action = (typeof ACTIONS)[number];

/** The patterns of one vhost. */
export type OwnPermission = { vhost: string } & Record<Action, string>;
export type AllowedNames = Record<Action, string[]>;

export function loadOwnPermissions(signal: AbortSignal): Promise<OwnPermission[]> {
  return request(["whoami", "permissions"], { signal });
}

/** The node does the matching: its patterns are not JavaScript's, and it matches in linear time. */
export function loadAllowedNames(vhost: string, names: readonly string[], signal: AbortSignal): Promise<AllowedNames> {
  return request(["whoami", "permissions", vhost], { method: "POST", body: { names }, signal });
}
