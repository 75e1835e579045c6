/** Users, virtual hosts, permissions, limits and definitions. */
import assert from "node:assert/strict";
import { api, page, visit } from "../../harness";
import { acts, creates, edits } from "../contract";

const NARROW = { configure: "^a", write: "^b", read: "^c" };
const TOPIC = { exchange: "amq.topic", write: "^a", read: "^b" };

const addUser = (name: string) => api("PUT", `users/${name}`, { password: "cups", tags: ["management"] });
const namesOf = async (list: string) => (await api<{ name: string }[]>("GET", list)).map(({ name }) => name);

async function openUser(id: string, prepare?: () => Promise<unknown>): Promise<void> {
  await addUser(id);
  await prepare?.();
  await visit(`#/admin/users/${id}`);
}

async function openVhost(id: string): Promise<void> {
  await api("PUT", `vhosts/${id}`, { description: "Cups" });
  await visit(`#/admin/vhosts/${id}`);
}

async function openNew(section: string): Promise<void> {
  await visit(`#/admin/${section}`);
  await page.locator("details.new summary").click();
}

creates({
  name: "new-user",
  open: () => openNew("users"),
  fill: (form, id) => form.getByLabel("Name", { exact: true }).fill(id),
  makeOther: addUser,
});

edits({
  name: "user-tags",
  open: openUser,
  fill: (form) => form.getByRole("checkbox", { name: /^monitoring/ }).check(),
  changeElsewhere: (id) => api("PUT", `users/${id}`, { password: "pots", tags: ["management"] }),
});

acts({
  name: "user-password",
  open: openUser,
  fill: (form) => form.getByLabel("New password").fill("pots"),
  meanwhile: (id) => api("PUT", `users/${id}`, { password: "", tags: ["policymaker"] }),
  check: async (id) => {
    const { tags, password_hash } = await api("GET", `users/${id}`);
    assert.deepEqual(tags, ["policymaker"]);
    assert.notEqual(password_hash, "");
  },
});

acts({
  name: "delete-user",
  open: openUser,
  asks: true,
  meanwhile: (id) => addUser(`${id}-other`),
  check: async (id) => assert.deepEqual((await namesOf("users")).filter((name) => name.startsWith(id)), [`${id}-other`]),
});

creates({
  name: "permissions",
  open: openUser,
  fill: (form) => form.getByLabel("Read").fill("^jobs$"),
  makeOther: (id) => api("PUT", `permissions/%2F/${id}`, NARROW),
});

edits({
  name: "permissions",
  open: (id) => openUser(id, () => api("PUT", `permissions/%2F/${id}`, NARROW)),
  fill: (form) => form.getByLabel("Read").fill("^jobs$"),
  changeElsewhere: (id) => api("PUT", `permissions/%2F/${id}`, { ...NARROW, write: "" }),
});

acts({
  name: "revoke-permissions",
  open: (id) => openUser(id, () => api("PUT", `permissions/%2F/${id}`, NARROW)),
  asks: true,
  meanwhile: async (id) => {
    await api("PUT", `vhosts/${id}`, {});
    await api("PUT", `permissions/${id}/${id}`, NARROW);
  },
  check: async (id) => assert.deepEqual((await api("GET", `users/${id}`)).vhosts, [id]),
});

edits({
  name: "topic-permission",
  open: (id) => openUser(id, () => api("PUT", `topic-permissions/%2F/${id}`, TOPIC)),
  fill: (form) => form.getByLabel("Read (bind)").fill("^orders"),
  changeElsewhere: (id) => api("PUT", `topic-permissions/%2F/${id}`, { ...TOPIC, write: "" }),
});

acts({
  name: "remove-topic-permission",
  open: (id) => openUser(id, () => api("PUT", `topic-permissions/%2F/${id}`, TOPIC)),
  asks: true,
  meanwhile: (id) => api("PUT", `topic-permissions/%2F/${id}`, { ...TOPIC, exchange: "alerts" }),
  check: async (id) => assert.deepEqual(await api("GET", `users/${id}/topic-permissions`), [{ ...TOPIC, user: id, vhost: "/", exchange: "alerts" }]),
});

edits({
  name: "limits",
  open: openVhost,
  fill: (form) => form.getByLabel("Queues").fill("5"),
  changeElsewhere: (id) => api("PUT", `vhost-limits/${id}/max-queues`, { value: 7 }),
});

creates({
  name: "new-vhost",
  open: () => openNew("vhosts"),
  fill: (form, id) => form.getByLabel("Name", { exact: true }).fill(id),
  makeOther: (id) => api("PUT", `vhosts/${id}`, { description: "Pots" }),
});

edits({
  name: "vhost-details",
  open: openVhost,
  fill: (form) => form.getByLabel("Description").fill("Mugs"),
  changeElsewhere: (id) => api("PUT", `vhosts/${id}`, { description: "Pots" }),
});

acts({
  name: "firehose",
  open: openVhost,
  check: async (id) => {
    const { tracing, description } = await api("GET", `vhosts/${id}`);
    assert.deepEqual([tracing, description], [true, "Cups"]);
  },
});

acts({
  name: "delete-vhost",
  open: openVhost,
  asks: true,
  meanwhile: (id) => api("PUT", `vhosts/${id}-other`, {}),
  check: async (id) => assert.deepEqual((await namesOf("vhosts")).filter((name) => name.startsWith(id)), [`${id}-other`]),
});

acts({
  name: "import-definitions",
  open: async (id) => {
    await visit("#/admin/definitions");
    const buffer = Buffer.from(JSON.stringify({ vhosts: [{ name: id }] }));
    await page.getByLabel("File").setInputFiles({ name: "shop.json", mimeType: "application/json", buffer });
  },
  meanwhile: (id) => api("PUT", `vhosts/${id}-other`, {}),
  check: async (id) => assert.deepEqual((await namesOf("vhosts")).filter((name) => name.startsWith(id)).sort(), [id, `${id}-other`]),
});
