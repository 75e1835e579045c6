/** Steps that the scenarios of lists and dialogs share. They work in the default virtual host. */
import { api, page } from "./harness";

export const dialog = () => page.getByRole("dialog");
export const outcome = () => page.locator(".card.outcome");

export async function declare(queue: string, messages = 0): Promise<void> {
  await api("PUT", `queues/%2F/${queue}`, { durable: true });
  await publish(queue, messages);
}

export async function publish(queue: string, messages: number, payload = "early", headers = {}): Promise<void> {
  for (let sent = 0; sent < messages; sent++) {
    await api("POST", "exchanges/%2F/amq.default/publish", { routing_key: queue, payload, payload_encoding: "string", properties: { headers } });
  }
}

export async function payloadsIn(queue: string): Promise<string[]> {
  const { messages } = await api("GET", `queues/%2F/${queue}/messages`);
  return messages.map(({ payload }: { payload: string }) => payload);
}

/** Those of the queues or exchanges that begin with a prefix. */
export async function namesOf(kind: "queues" | "exchanges", prefix: string): Promise<string[]> {
  const rows = await api<{ name: string }[]>("GET", `${kind}?columns=name`);
  return rows.map(({ name }) => name).filter((name) => name.startsWith(prefix));
}

export function tick(name: string): Promise<void> {
  return page.getByLabel(`Select ${name}`, { exact: true }).check();
}
