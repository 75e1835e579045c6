/** Virtual hosts. */
import { request, requestTagged, type Tagged } from "./client";
import { listOf } from "./lists";

export interface Vhost {
  name: string;
  description: string;
  /** Whether its firehose is on. */
  tracing: boolean;
  protected_from_deletion: boolean;
  queues: number;
  /** In any state, also those that are delayed or in streams. */
  messages_total: number;
  /** Those whose messages are missing in `messages_total`. */
  unreachable_shards?: number[];
}

export const CONTENT_KINDS = ["queues", "exchanges", "policies", "parameters", "permissions"] as const;

/** What goes with a vhost. */
export interface Contents {
  vhost: Vhost & Tagged;
  names: Record<(typeof CONTENT_KINDS)[number], string[]>;
}

export const VHOSTS = listOf<Vhost>("vhosts", ["name", "description", "queues", "messages_total", "unreachable_shards"]);

export async function loadVhostNames(signal: AbortSignal): Promise<string[]> {
  return (await request<Vhost[]>(["vhosts"], { query: { columns: "name" }, signal })).map(({ name }) => name);
}

export function loadVhost(name: string, signal?: AbortSignal): Promise<Vhost & Tagged> {
  return requestTagged(["vhosts", name], signal === undefined ? {} : { signal });
}

export async function loadContents(name: string): Promise<Contents> {
  type Named = { name: string }[];
  const [vhost, queues, users, { exchanges, policies, parameters }] = await Promise.all([
    loadVhost(name),
    // The definitions lack the exclusive ones.
    request<Named>(["queues", name], { query: { columns: "name" } }),
    request<{ user: string }[]>(["vhosts", name, "permissions"]),
    request<Record<"exchanges" | "policies", Named> & { parameters: { component: string; name: string }[] }>(["definitions", name]),
  ]);
  const namesOf = (all: Named) => all.map((each) => each.name);
  const names = {
    queues: namesOf(queues),
    exchanges: namesOf(exchanges),
    policies: namesOf(policies),
    parameters: parameters.map((each) => `${each.name} (${each.component})`),
    permissions: users.map((each) => each.user),
  };
  return { vhost, names };
}

export function addVhost(name: string, description: string): Promise<void> {
  return request(["vhosts", name], { method: "PUT", body: { description }, isNew: true });
}

export function changeVhost({ name, etag }: Vhost & Tagged, change: Partial<Pick<Vhost, "description" | "tracing">>): Promise<void> {
  return request(["vhosts", name], { method: "PUT", body: change, ifMatch: etag });
}

export function deleteVhost({ name, etag }: Vhost & Tagged): Promise<void> {
  return request(["vhosts", name], { method: "DELETE", ifMatch: etag });
}

/** Undefined if a part of them is out of reach. */
export function messagesOf(vhost: Vhost): number | undefined {
  return vhost.unreachable_shards ? undefined : vhost.messages_total;
}
