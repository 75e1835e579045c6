/** The actions on queues, exchanges and bindings. Those on clients are in ../../clients.test.ts. */
import assert from "node:assert/strict";
import { api, page, visit } from "../../harness";
import { declare, dialog, namesOf, outcome, payloadsIn, publish, tick } from "../../queue-steps";
import { acts } from "../contract";

async function openQueue(id: string, tab = ""): Promise<void> {
  await declare(id, 3);
  await visit(`#/queues/%2F/${id}${tab}`);
}

async function tickTwo(id: string): Promise<void> {
  for (const end of "abc") await declare(`${id}.${end}`, 1);
  await visit(`#/queues?name=${id}.`);
  for (const end of "ab") await tick(`${id}.${end}`);
}

const bind = (queue: string, key: string) => api("POST", `bindings/%2F/e/amq.direct/q/${queue}`, { routing_key: key });
const keysOf = async (queue: string) => (await api<{ routing_key: string }[]>("GET", `bindings/%2F/e/amq.direct/q/${queue}`)).map((each) => each.routing_key);

acts({
  name: "purge-queue",
  open: openQueue,
  asks: true,
  meanwhile: (id) => publish(id, 2, "late"),
  async check(id) {
    await outcome().getByText("Queues purged: 1 of 1. Messages deleted: 3.").waitFor();
    assert.deepEqual(await payloadsIn(id), ["late", "late"]);
  },
});

acts({
  name: "delete-queue",
  open: openQueue,
  asks: true,
  meanwhile: (id) => declare(`${id}.other`),
  async check(id) {
    await outcome().getByText("Queues deleted: 1 of 1. Messages deleted: 3.").waitFor();
    assert.deepEqual(await namesOf("queues", id), [`${id}.other`]);
  },
});

acts({
  name: "purge-queues",
  open: tickTwo,
  asks: true,
  meanwhile: (id) => publish(`${id}.a`, 1, "late"),
  check: async (id) => assert.deepEqual(await Promise.all([..."abc"].map((end) => payloadsIn(`${id}.${end}`))), [["late"], [], ["early"]]),
});

acts({
  name: "delete-queues",
  open: tickTwo,
  asks: true,
  meanwhile: (id) => declare(`${id}.d`),
  check: async (id) => assert.deepEqual(await namesOf("queues", id), [`${id}.c`, `${id}.d`]),
});

acts({
  name: "pause-queue",
  open: openQueue,
  asks: true,
  // The button turns into one that resumes, but the dialog has asked for a pause.
  async meanwhile(id) {
    await api("PUT", `queues/%2F/${id}/pause`);
    await page.getByText("paused the consumers").waitFor();
  },
  check: async (id) => assert.equal((await api("GET", `queues/%2F/${id}`)).state, "paused"),
});

acts({
  name: "move-queue",
  async open(id) {
    await openQueue(id);
    await page.getByRole("button", { name: "Move to another shard" }).click();
    await dialog().getByRole("option", { name: /^Shard \d/ }).first().waitFor({ state: "attached" });
  },
  fill: (form) => form.getByLabel("Destination").selectOption({ index: 2 }),
  async check(id) {
    await page.getByText(/^The queue has moved from shard/).waitFor();
    assert.equal((await payloadsIn(id)).length, 3);
  },
});

acts({
  name: "new-binding",
  async open(id) {
    await openQueue(id, "/bindings");
    await page.getByText("New binding").click();
  },
  async fill(form) {
    await form.getByRole("textbox", { name: "Exchange" }).fill("amq.direct");
    await form.getByLabel("Routing key").fill("mine");
  },
  meanwhile: (id) => bind(id, "theirs"),
  check: async (id) => assert.deepEqual((await keysOf(id)).sort(), ["mine", "theirs"]),
});

acts({
  name: "remove-binding",
  async open(id) {
    await declare(id);
    await bind(id, "old");
    await visit(`#/queues/%2F/${id}/bindings`);
    return page.getByRole("row", { name: "old" });
  },
  asks: true,
  meanwhile: (id) => bind(id, "new"),
  check: async (id) => assert.deepEqual(await keysOf(id), ["new"]),
});

acts({
  name: "delete-exchange",
  async open(id) {
    await api("PUT", `exchanges/%2F/${id}`, {});
    await visit(`#/exchanges/%2F/${id}`);
  },
  asks: true,
  meanwhile: (id) => api("PUT", `exchanges/%2F/${id}.other`, {}),
  check: async (id) => assert.deepEqual(await namesOf("exchanges", id), [`${id}.other`]),
});
