/** The permissions and topic permissions of users. */
import { request, requestTagged, type Tagged } from "./client";
import type { Action } from "./own-permissions";

/** What a grant is for. With an exchange, it is a topic permission. */
export interface Target {
  user: string;
  vhost: string;
  exchange?: string;
}

export type Permission = Target & Record<Action, string>;
export type TopicPermission = Required<Target> & Record<"write" | "read", string>;
export type Patterns = Partial<Record<Action, string>>;

/** The `etag` of a grant that does not exist yet. */
const NO_VERSION = "none";

export function loadPermissions(of: "users" | "vhosts", name: string, signal: AbortSignal): Promise<Permission[]> {
  return request([of, name, "permissions"], { signal });
}

export function loadTopicPermissions(user: string, signal: AbortSignal): Promise<TopicPermission[]> {
  return request(["users", user, "topic-permissions"], { signal });
}

/** The names of the exchanges at which a topic permission counts. */
export async function loadTopicExchanges(vhost: string, signal: AbortSignal): Promise<string[]> {
  const all = await request<{ name: string; type: string }[]>(["exchanges", vhost], { query: { columns: "name,type" }, signal });
  return all.filter(({ type }) => type === "topic").map(({ name }) => name);
}

/** It has no patterns if it does not exist yet. */
export async function loadGrant(target: Target, signal?: AbortSignal): Promise<Patterns & Tagged> {
  const options = signal === undefined ? {} : { signal };
  // The list comes first, because a browser logs each 404 as an error.
  const all = await request<Target[]>(["users", target.user, kindOf(target)], options);
  const isStored = all.some(({ vhost, exchange }) => vhost === target.vhost && exchange === target.exchange);
  return isStored ? requestTagged<Patterns>(pathOf(target), options) : { etag: NO_VERSION };
}

export function setGrant(target: Target, patterns: Patterns, { etag }: Tagged): Promise<void> {
  const { user, vhost, exchange } = target;
  const condition = etag === NO_VERSION ? { isNew: true } : { ifMatch: etag };
  return request([kindOf(target), vhost, user], { method: "PUT", body: { exchange, ...patterns }, ...condition });
}

export function clearPermission(target: Target): Promise<void> {
  return request(pathOf(target), { method: "DELETE" });
}

function kindOf({ exchange }: Target): string {
  return exchange === undefined ? "permissions" : "topic-permissions";
}

function pathOf(target: Target): string[] {
  const path = [kindOf(target), target.vhost, target.user];
  return target.exchange === undefined ? path : [...path, target.exchange];
}
