/** The acknowledged messages that a queue retains, and their replay. */
import { fetchResponse, request } from "./client";
import type { Queue, Retained } from "./queues";

/** When the messages were acknowledged. */
export interface Period {
  since_ms: number;
  until_ms?: number;
}

/** The node's present second, before which no message can be acknowledged any more. The browser's clock may be wrong. */
export async function nodeTime(signal?: AbortSignal): Promise<number> {
  const response = await fetchResponse(["whoami"], { signal });
  return Date.parse(response.headers.get("Date") ?? "");
}

/** Count the messages of a period. It is cut off at the present, so that the count also holds later. */
export async function countRetained(
  { vhost, name }: Queue, wanted: Period, signal?: AbortSignal,
): Promise<{ period: Required<Period>; count: number }> {
  const now = await nodeTime(signal);
  const period = { ...wanted, until_ms: Math.min(wanted.until_ms ?? now, now) };
  if (period.since_ms >= now) return { period, count: 0 };
  const body = { ...period, dry_run: true };
  const { messages } = await request<{ messages: number }>(["queues", vhost, name, "replay"], { method: "POST", body, signal });
  return { period, count: messages };
}

/** A request that is repeated with its `id` starts no second replay. */
export function replay({ vhost, name }: Queue, period: Required<Period>, id: string): Promise<unknown> {
  return request(["queues", vhost, name, "replay"], { method: "POST", body: { ...period, id } });
}

export function loadRetained({ vhost, name }: Queue): Promise<Retained> {
  return request(["queues", vhost, name, "replay"]);
}

export function cancelReplay({ vhost, name }: Queue): Promise<void> {
  return request(["queues", vhost, name, "replay"], { method: "DELETE" });
}

/** Returns how many messages it has dropped. */
export async function dropRetained({ vhost, name }: Queue, untilMs: number): Promise<number> {
  const query = { until_ms: untilMs };
  return (await request<{ deleted: number }>(["queues", vhost, name, "retained"], { method: "DELETE", query })).deleted;
}
