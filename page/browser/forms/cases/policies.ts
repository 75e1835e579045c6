/** Policies, new queues and exchanges, and the arguments of a running queue. */
import assert from "node:assert/strict";
import { api, page, visit } from "../../harness";
import { acts, creates, edits } from "../contract";

const putPolicy = (id: string, length: number) => api("PUT", `policies/%2F/${id}`, { pattern: `^${id}$`, definition: { "max-length": length } });

async function openPolicy(id: string): Promise<void> {
  await putPolicy(id, 1);
  await visit(`#/admin/policies/%2F/${id}`);
}

creates({
  name: "new-policy",
  open: () => visit("#/admin/policies/new"),
  async fill(form, id) {
    await form.getByLabel("Name", { exact: true }).fill(id);
    await form.getByLabel("Pattern", { exact: true }).fill(`^${id}$`);
    await form.getByLabel("max-length", { exact: true }).fill("5");
  },
  makeOther: (id) => putPolicy(id, 9),
});

edits({
  name: "edit-policy",
  open: openPolicy,
  fill: (form) => form.getByLabel("Priority", { exact: true }).fill("5"),
  changeElsewhere: (id) => putPolicy(id, 9),
});

acts({
  name: "delete-policy",
  open: openPolicy,
  asks: true,
  meanwhile: (id) => api("PUT", `operator-policies/%2F/${id}`, { pattern: `^${id}$`, "apply-to": "queues", definition: { "max-length": 1 } }),
  async check(id) {
    assert.ok((await api<{ name: string }[]>("GET", "policies")).every(({ name }) => name !== id));
    await api("GET", `operator-policies/%2F/${id}`);
  },
});

creates({
  name: "new-queue",
  async open() {
    await visit("#/queues");
    await page.getByText("New queue", { exact: true }).click();
  },
  fill: (form, id) => form.getByLabel("Name", { exact: true }).fill(id),
  makeOther: (id) => api("PUT", `queues/%2F/${id}`, { durable: true }),
});

creates({
  name: "new-exchange",
  async open() {
    await visit("#/exchanges");
    await page.getByText("New exchange", { exact: true }).click();
  },
  fill: (form, id) => form.getByLabel("Name", { exact: true }).fill(id),
  makeOther: (id) => api("PUT", `exchanges/%2F/${id}`, { type: "direct", durable: true }),
});

edits({
  name: "change-argument",
  async open(id) {
    await api("PUT", `queues/%2F/${id}`, { durable: true });
    await visit(`#/queues/%2F/${id}`);
    await page.getByText("Change an argument").click();
  },
  fill: (form) => form.getByLabel("x-max-length", { exact: true }).fill("5"),
  changeElsewhere: (id) => api("PATCH", `queues/%2F/${id}`, { arguments: { "x-max-length": 9 } }),
  state: async (id) => (await api("GET", `queues/%2F/${id}`)).settings,
});
