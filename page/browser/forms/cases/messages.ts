/** The forms and buttons for the messages of a queue or a stream, and for tracing. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { api, page, visit } from "../../harness";
import { acts, creates, looks } from "../contract";

const HOUR = { "x-delay": 3_600_000 };
const STREAM = { "x-queue-type": "stream" };
const button = (name: string) => page.getByRole("button", { name, exact: true });
const declare = (queue: string, args = {}) => api("PUT", `queues/%2F/${queue}`, { durable: true, arguments: args });

async function publish(queue: string, payloads: readonly string[], headers = {}): Promise<void> {
  for (const payload of payloads) {
    await api("POST", "exchanges/%2F/amq.default/publish", { routing_key: queue, payload, payload_encoding: "string", properties: { headers } });
  }
}

function take(queue: string, count: number, ackmode: string): Promise<{ payload: string }[]> {
  return api("POST", `queues/%2F/${queue}/get`, { count, ackmode, encoding: "auto" });
}

async function assertHolds(queue: string, payloads: readonly string[], query = ""): Promise<void> {
  const { messages } = await api<{ messages: { payload: string }[] }>("GET", `queues/%2F/${queue}/messages?${query}`);
  assert.deepEqual(messages.map(({ payload }) => payload), payloads);
}

async function selectBoth(queue: string): Promise<void> {
  await visit(`#/queues/%2F/${queue}/messages`);
  await page.getByLabel("Select all that match").check();
  await page.getByText("Selected: 2").waitFor();
}

async function openWithTwo(queue: string, headers = {}): Promise<void> {
  await declare(queue);
  await publish(queue, ["a", "b"], headers);
  await selectBoth(queue);
}

acts({
  name: "delete-messages",
  open: openWithTwo,
  asks: true,
  meanwhile: (id) => publish(id, ["later"]),
  check: (id) => assertHolds(id, ["later"]),
});

acts({
  name: "move-messages",
  open: async (id) => { await declare(`${id}-to`); await openWithTwo(id); },
  fill: (form, id) => form.getByLabel("Target queue").fill(`${id}-to`),
  meanwhile: (id) => publish(id, ["later"]),
  check: async (id) => { await assertHolds(id, ["later"]); await assertHolds(`${id}-to`, ["a", "b"]); },
});

acts({
  name: "reschedule-messages",
  open: openWithTwo,
  fill: (form) => form.getByLabel("Deliver at").fill("2100-01-01T12:00"),
  meanwhile: (id) => publish(id, ["later"]),
  check: (id) => assertHolds(id, ["a", "b"], "state=delayed"),
});

acts({
  name: "deliver-now",
  open: (id) => openWithTwo(id, HOUR),
  meanwhile: (id) => publish(id, ["later"], HOUR),
  check: (id) => assertHolds(id, ["later"], "state=delayed"),
});

/** Reject messages in the queue `id`, and wait until `id`-dead has `total` of them. */
async function deadLetter(id: string, payloads: readonly string[], total: number): Promise<void> {
  await publish(id, payloads);
  await take(id, payloads.length, "reject_requeue_false");
  while ((await api("GET", `queues/%2F/${id}-dead/messages`)).messages.length < total) await sleep(20);
}

acts({
  name: "redrive-messages",
  open: async (id) => {
    await declare(`${id}-dead`);
    await declare(id, { "x-dead-letter-exchange": "", "x-dead-letter-routing-key": `${id}-dead` });
    await deadLetter(id, ["a", "b"], 2);
    await selectBoth(`${id}-dead`);
  },
  meanwhile: (id) => deadLetter(id, ["later"], 3),
  check: async (id) => { await assertHolds(id, ["a", "b"]); await assertHolds(`${id}-dead`, ["later"]); },
});

async function retain(queue: string, payloads: readonly string[]): Promise<void> {
  await publish(queue, payloads);
  await take(queue, payloads.length, "ack_requeue_false");
}

async function openRetained(queue: string): Promise<void> {
  await declare(queue, { "x-retain-acked": "1h" });
  await retain(queue, ["a", "b"]);
  await sleep(1000); // a period ends at a whole second
  await visit(`#/queues/%2F/${queue}`);
}

acts({
  name: "replay",
  open: async (id) => { await openRetained(id); await button("Replay messages").click(); },
  fill: async (form) => {
    await button("Last 15 min").click();
    await form.getByText("Messages to be delivered again: 2.").waitFor();
  },
  meanwhile: (id) => retain(id, ["later"]),
  check: async (id) => assert.equal((await api("GET", `queues/%2F/${id}/replay`)).replay.total, 2),
});

acts({
  name: "drop-retained",
  open: openRetained,
  asks: true,
  meanwhile: async (id) => {
    await page.getByRole("dialog").getByText("Messages to be lost: 2.").waitFor();
    await retain(id, ["later"]);
  },
  check: (id) => assertHolds(id, ["later"], "state=retained"),
});

acts({
  name: "stop-replay",
  open: async (id) => { await openRetained(id); await api("POST", `queues/%2F/${id}/replay`, { since_ms: 0 }); },
  asks: true,
  check: async (id) => {
    await page.getByText("stopped", { exact: true }).waitFor();
    await assertHolds(id, ["a", "b"], "state=retained");
  },
});

async function openStream(stream: string): Promise<void> {
  await declare(stream, STREAM);
  await publish(stream, ["a", "b"]);
  await api("PUT", `queues/%2F/${stream}/readers/first`, { offset: 0 });
  await visit(`#/queues/%2F/${stream}`);
}

async function assertReaders(stream: string, expected: Record<string, number>): Promise<void> {
  const readers = await api<{ name: string; offset: number }[]>("GET", `queues/%2F/${stream}/readers`);
  assert.deepEqual(Object.fromEntries(readers.map(({ name, offset }) => [name, offset])), expected);
}

acts({
  name: "truncate-stream",
  open: async (id) => { await openStream(id); await button("Truncate stream").click(); },
  fill: async (form) => {
    await form.getByRole("combobox").selectOption("time");
    await form.locator("[type=datetime-local]").fill("2100-01-01T12:00");
    await form.getByText("Messages to be lost: 2.").waitFor();
  },
  meanwhile: (id) => publish(id, ["later"]),
  check: (id) => assertHolds(id, ["later"]),
});

acts({
  name: "set-offset",
  open: async (id) => { await openStream(id); await button("Set offset").click(); },
  fill: (form) => form.getByRole("spinbutton").fill("1"),
  meanwhile: (id) => api("PUT", `queues/%2F/${id}/readers/earlier`, { offset: 0 }),
  check: (id) => assertReaders(id, { earlier: 0, first: 1 }),
});

acts({
  name: "delete-offset",
  open: async (id) => { await openStream(id); return page.getByRole("row").filter({ hasText: "first" }); },
  asks: true,
  meanwhile: (id) => api("PUT", `queues/%2F/${id}/readers/earlier`, { offset: 0 }),
  check: (id) => assertReaders(id, { earlier: 0 }),
});

looks({
  name: "key-sample",
  open: async (id) => { await declare(id); await publish(id, ["a", "b"]); await visit(`#/queues/%2F/${id}`); },
  fill: (form) => form.getByLabel("Count by").fill("exchange"),
  shown: () => page.getByText("Sampled 2 of 2 ready messages").waitFor(),
});

looks({
  name: "trace-box",
  open: () => visit("#/trace"),
  fill: (form, id) => form.getByRole("textbox").fill(id),
  shown: () => page.locator(".verdict").getByText("Not recorded", { exact: true }).waitFor(),
});

const addRule = (name: string) => api("PUT", `trace/rules/%2F/${name}`, { routing_key: "theirs" });

creates({
  name: "new-trace-rule",
  open: () => visit("#/trace"),
  fill: (form, id) => form.getByLabel("Name").fill(id),
  makeOther: addRule,
  state: () => api("GET", "trace/rules"),
});

acts({
  name: "end-trace-rule",
  open: async (id) => {
    await addRule(id);
    await visit("#/trace");
    return page.getByRole("listitem").filter({ has: page.getByText(id, { exact: true }) });
  },
  meanwhile: (id) => addRule(`${id}-later`),
  check: async (id) => {
    const names = (await api<{ name: string }[]>("GET", "trace/rules")).map(({ name }) => name);
    assert.deepEqual(names.filter((name) => name.startsWith(id)), [`${id}-later`]);
  },
});
