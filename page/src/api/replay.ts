/** The acknowledged messages that a queue retains, and their replay. */
import { request } from "./client";
import type { Queue } from "./queues";

/** When the messages were acknowledged. */
export interface Period {
  since_ms: number;
  until_ms?: number;
}

/** Returns the number of messages. A request that is repeated with its `id` starts no second replay. */
export async function replay({ vhost, name }: Queue, body: Period & ({ dry_run: true } | { id: string })): Promise<number> {
  return (await request<{ messages: number }>(["queues", vhost, name, "replay"], { method: "POST", body })).messages;
}

export function cancelReplay({ vhost, name }: Queue): Promise<void> {
  return request(["queues", vhost, name, "replay"], { method: "DELETE" });
}

export function dropRetained({ vhost, name }: Queue): Promise<void> {
  return request(["queues", vhost, name, "retained"], { method: "DELETE" });
}
