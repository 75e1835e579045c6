/** Publishing, the route, the live view and the links. */
import assert from "node:assert/strict";
import { api, page, visit } from "../../harness";
import { acts, creates, looks } from "../contract";

const declareQueue = (name: string) => api("PUT", `queues/%2F/${name}`, { durable: true });
const messagesOf = async (queue: string) => (await api("GET", `queues/%2F/${queue}`)).messages;
const linkOf = async (name: string) => (await api<{ name: string; state: string }[]>("GET", "links")).find((each) => each.name === name);
const putShovel = (name: string) => api("PUT", `parameters/shovel/%2F/${name}`, {
  value: { "src-uri": "amqp://", "src-queue": name, "dest-uri": "amqp://", "dest-queue": "shovelled" },
});

/** Makes a shovel and a neighbour with a longer name, and returns the shovel's row. */
async function openLink(id: string, isPaused = false) {
  for (const name of [id, `${id}-other`]) {
    await putShovel(name);
    if (isPaused) await api("PUT", `links/%2F/shovel/${name}/pause`);
  }
  await visit(`#/links?name=${id}`);
  return page.getByRole("row").filter({ has: page.getByText(id, { exact: true }) });
}

acts({
  name: "publish",
  async open(id) {
    await declareQueue(id);
    await api("POST", `bindings/%2F/e/amq.direct/q/${id}`, { routing_key: id });
    await visit("#/exchanges/%2F/amq.direct");
  },
  async fill(form, id) {
    await form.getByLabel("Routing key").fill(id);
    await form.getByLabel("Payload").fill("one");
  },
  check: async (id) => assert.equal(await messagesOf(id), 1),
});

acts({
  name: "mqtt-publish",
  async open(id) {
    await declareQueue(id);
    await api("POST", `bindings/%2F/e/amq.topic/q/${id}`, { routing_key: id });
    await visit("#/mqtt");
  },
  fill: (form, id) => form.getByLabel("Topic").fill(id),
  check: async (id) => assert.equal(await messagesOf(id), 1),
});

looks({
  name: "trace-route",
  async open(id) {
    await declareQueue(id);
    await visit("#/exchanges/%2F?via=amq.default");
  },
  fill: (form, id) => form.getByLabel("Routing key").fill(id),
  shown: (id) => page.getByText("The message would reach:").getByRole("link", { name: id }).waitFor(),
});

looks({
  name: "live-filter",
  open: () => visit("#/exchanges/%2F/amq.topic/live"),
  fill: (form, id) => form.getByLabel("Routing key").fill(id),
  shown: (id) => page.waitForRequest((request) => request.postData()?.includes(id) ?? false),
});

creates({
  name: "new-shovel",
  async open(id) {
    for (const queue of [id, "shovelled"]) await declareQueue(queue);
    await visit("#/links");
    await page.locator("summary", { hasText: "New shovel" }).click();
  },
  async fill(form, id) {
    await form.getByLabel("Name", { exact: true }).fill(id);
    await form.getByRole("group", { name: "Source" }).getByRole("textbox", { name: "Queue" }).fill(id);
    await form.getByRole("group", { name: "Destination" }).getByRole("textbox", { name: "Queue" }).fill("shovelled");
  },
  makeOther: (id) => api("PUT", `parameters/shovel/%2F/${id}`, {
    value: { "src-uri": "amqp://", "src-queue": id, "dest-uri": "amqp://", "dest-exchange": "amq.fanout" },
  }),
});

acts({
  name: "pause-link",
  open: (id) => openLink(id),
  asks: true,
  async check(id) {
    assert.notEqual((await linkOf(`${id}-other`))?.state, "paused");
    await page.getByRole("button", { name: `Resume: ${id}`, exact: true }).waitFor();
  },
});

acts({
  name: "resume-link",
  open: (id) => openLink(id, true),
  asks: true,
  async check(id) {
    await page.getByRole("button", { name: `Pause: ${id}`, exact: true }).waitFor();
    await page.getByRole("button", { name: `Resume: ${id}-other` }).waitFor();
  },
});

acts({
  name: "restart-link",
  open: (id) => openLink(id),
  asks: true,
  async check(id) {
    await page.getByRole("row").filter({ has: page.getByText(id, { exact: true }) }).getByText("running").waitFor();
  },
});

acts({
  name: "delete-link",
  open: (id) => openLink(id),
  asks: true,
  async check(id) {
    const names = (await api<{ name: string }[]>("GET", "parameters/shovel")).map(({ name }) => name);
    assert.deepEqual(names.filter((name) => name.startsWith(id)), [`${id}-other`]);
  },
});
