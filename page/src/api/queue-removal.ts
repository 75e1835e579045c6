/** Purges and deletions of queues. Each has a preview, to which the action is then tied. */
import { ApiError, request, requestTagged } from "./client";
import type { Queue } from "./queues";

export type QueueId = Pick<Queue, "vhost" | "name">;

export interface Preview extends QueueId {
  /** How many would go. Absent: the queue is down. */
  messages: number | undefined;
  /** The ETag for a deletion, or the bound for a purge. */
  token: string | undefined;
}

export interface Removal {
  /** null: the queue is gone. */
  preview: (queue: QueueId) => Promise<Preview | null>;
  /** Resolves to the number of messages that have gone. `coversLater`: the user has agreed to lose later ones too. */
  perform: (preview: Preview, coversLater: boolean) => Promise<number>;
}

type Counted = { removed: number; bound?: string };

export const PURGE: Removal = {
  async preview({ vhost, name }) {
    const counted = await orGone(request<Counted>(["dry-run", "queues", vhost, name, "contents"], { method: "DELETE" }));
    return counted && { vhost, name, messages: counted.removed, token: counted.bound };
  },
  async perform({ vhost, name, token: bound }) {
    return (await request<Counted>(["queues", vhost, name, "contents"], { method: "DELETE", query: { count: "true", bound } })).removed;
  },
};

export const DELETION: Removal = {
  async preview({ vhost, name }) {
    const queue = await orGone(requestTagged<Queue>(["queues", vhost, name]));
    return queue && { vhost, name, messages: queue.messages_total ?? queue.messages, token: queue.etag };
  },
  async perform({ vhost, name, messages, token = "" }, coversLater) {
    const query = { count: "true", "if-empty": String(messages === 0 && !coversLater) };
    return (await request<Counted>(["queues", vhost, name], { method: "DELETE", query, ifMatch: token })).removed;
  },
};

function orGone<T>(answer: Promise<T>): Promise<T | null> {
  return answer.catch((error: unknown) => {
    if (error instanceof ApiError && error.status === 404) return null;
    throw error;
  });
}
