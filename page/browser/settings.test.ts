/** The forms for policies and arguments write what they show. integration/page/test_page_settings.py starts it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, checkPage, expectFailedRequest, logOut, openAndLogIn, page, problems, visit } from "./harness";

const field = (label: string) => page.getByLabel(label, { exact: true });
const button = (name: string) => page.getByRole("button", { name, exact: true });
const errorAt = (label: string) => page.locator(".field", { has: field(label) }).getByRole("alert");
const definition = async (name: string) => (await api("GET", `policies/%2F/${name}`)).definition;
const putPolicy = (name: string, keys: object, kind = "policies") =>
  api("PUT", `${kind}/%2F/${name}`, { pattern: `^${name}$`, "apply-to": "queues", definition: keys });

async function openPolicy(name: string, keys: object): Promise<void> {
  await putPolicy(name, keys);
  await visit(`#/admin/policies/%2F/${name}`);
}

async function openNew(kind: "queue" | "exchange", name: string): Promise<void> {
  await visit(`#/${kind}s`);
  await page.getByText(`New ${kind}`, { exact: true }).click();
  await field("Name").fill(name);
}

async function save(): Promise<void> {
  await button("Save").click();
  await page.getByText("Saved.").waitFor();
}

async function confirmAfterWarning(text: string): Promise<void> {
  const dialog = page.getByRole("dialog");
  await dialog.getByText(text).first().waitFor();
  await dialog.getByRole("button", { name: "Make the change" }).click();
}

async function cancelAfterWarning(text: string): Promise<void> {
  await page.getByRole("dialog").getByText(text).waitFor();
  await button("Cancel").click();
}

test("a new priority leaves every key as it was", async () => {
  const keys = {
    "dead-letter-exchange": "amq.direct", "dead-letter-routing-key": "", "alternate-exchange": "amq.fanout", "message-deduplication": 1,
    "ha-params": ["n1", 2], "ha-sync-batch-size": "10",
  };
  await openPolicy("keys", keys);
  await field("Priority").fill("3");
  await save();
  const policy = await api("GET", "policies/%2F/keys");
  assert.deepEqual([policy.priority, policy.definition], [3, keys]);
  await checkPage("policy-keys");
});

test("switching “Apply to” away and back undoes no change, saved or not", async () => {
  await openPolicy("switch", { "max-length": 1 });
  await field("max-length").fill("2");
  await save();
  await field("message-ttl").fill("5000");
  await field("Apply to").selectOption("exchanges");
  await field("Apply to").selectOption("queues");
  await save();
  assert.deepEqual(await definition("switch"), { "max-length": 2, "message-ttl": 5000 });
});

test("a drop-down takes the first choice that is made with the keyboard", async () => {
  await openPolicy("keyboard", { "max-length": 1 });
  await field("overflow").press("ArrowDown");
  await field("Apply to").press("ArrowDown");
  await save();
  const policy = await api("GET", "policies/%2F/keyboard");
  assert.deepEqual([policy["apply-to"], policy.definition.overflow], ["classic_queues", "drop-head"]);
});

test("a colleague's key is not erased, and a deleted policy does not come back", async () => {
  await openPolicy("shared", { "max-length": 1 });
  await field("Priority").fill("3");
  await putPolicy("shared", { "max-length": 1, "message-ttl": 9 });
  await button("Save").click();
  await page.getByText("Somebody has changed or deleted this meanwhile").waitFor();
  await expectFailedRequest(412, "/policies/%2F/shared");
  await button("Discard my input and show it").click();
  assert.equal(await field("message-ttl").inputValue(), "9");
  await field("Priority").fill("3");
  await api("DELETE", "policies/%2F/shared");
  await button("Save").click();
  await page.getByText("Somebody has changed or deleted this meanwhile").waitFor();
  await assert.rejects(definition("shared"), /404/);
});

test("a policy that is changed during the question is not deleted", async () => {
  await openPolicy("doomed", { "max-length": 1 });
  await button("Delete policy").click();
  await page.getByRole("dialog").waitFor();
  await putPolicy("doomed", { "max-length": 2 });
  await page.getByRole("dialog").getByRole("button", { name: "Delete policy" }).click();
  await page.getByText("Somebody has changed or deleted this meanwhile").waitFor();
  await expectFailedRequest(412, "/policies/%2F/doomed");
  assert.deepEqual(await definition("doomed"), { "max-length": 2 });
});

test("a new operator policy does not replace one of its name", async () => {
  await putPolicy("bounds", { "max-length": 1 }, "operator-policies");
  await visit("#/admin/operator-policies/new");
  assert.equal(await field("Apply to").locator("option[value=exchanges]").count(), 0);
  await field("Name").fill("bounds");
  await field("Pattern").fill("^other$");
  await field("max-length").fill("2");
  await button("Save").click();
  await page.getByText("This name exists already").waitFor();
  await expectFailedRequest(412, "/operator-policies/%2F/bounds");
  assert.deepEqual((await api("GET", "operator-policies/%2F/bounds")).definition, { "max-length": 1 });
});

test("federation and an empty key can be set, and an unknown key removed", async () => {
  await openPolicy("old", { "ha-mode": "exactly", "ha-params": 2 });
  await button("Remove ha-mode").click();
  await field("federation-upstream-set").fill("all");
  await field("dead-letter-routing-key").fill('""');
  await button("Save").click();
  await confirmAfterWarning("until there is an upstream");
  await page.getByText("Saved.").waitFor();
  assert.deepEqual(await definition("old"), { "ha-params": 2, "federation-upstream-set": "all", "dead-letter-routing-key": "" });
});

test("an exchange that does not exist gets a warning before anything is saved", async () => {
  await openPolicy("letters", { "max-length": 1 });
  await field("dead-letter-exchange").fill("absent");
  await button("Save").click();
  await cancelAfterWarning("there is no exchange 'absent'");
  assert.deepEqual(await definition("letters"), { "max-length": 1 });
  await openNew("exchange", "front");
  await field("Alternate exchange").fill("absent");
  await button("Add exchange").click();
  await cancelAfterWarning("there is no exchange 'absent'");
  await openNew("queue", "letters");
  await field("x-dead-letter-exchange").fill("absent");
  await button("Add queue").click();
  await cancelAfterWarning("there is no exchange 'absent'");
  await assert.rejects(api("GET", "queues/%2F/letters"), /404/);
});

test("a change of an argument can be undone while a policy overrides it", async () => {
  await putPolicy("capped", { "max-length": 1 });
  await api("PUT", "queues/%2F/capped", { durable: true });
  await api("PATCH", "queues/%2F/capped", { arguments: { "x-max-length": 5 } });
  await visit("#/queues/%2F/capped");
  await page.getByText("Change an argument").click();
  assert.equal(await field("x-max-length").inputValue(), "5");
  await checkPage("change-argument");
  await field("x-max-length").fill("");
  await save();
  assert.equal((await api("GET", "queues/%2F/capped")).settings["max-length"].overrides, undefined);
});

test("a name with a space at either end is refused", async () => {
  await openNew("queue", "");
  for (const name of ["  ", "jobs ", " jobs"]) {
    await field("Name").fill(name);
    await button("Add queue").click();
    await errorAt("Name").getByText("cannot begin or end with a space").waitFor();
  }
  await field("Name").fill("my jobs");
  await button("Add queue").click();
  await page.getByRole("heading", { name: "my jobs" }).waitFor();
  assert.ok((await api<{ name: string }[]>("GET", "queues")).every(({ name }) => name === name.trim()));
});

test("an error stands at its field, in plain words", async () => {
  await openNew("queue", "wrong");
  for (const [text, cause] of [["1,000", /whole number/], ["-1", /negative|from 0|0 or more/]] as const) {
    await field("x-max-length").fill(text);
    await button("Add queue").click();
    await errorAt("x-max-length").getByText(cause).waitFor();
  }
  await expectFailedRequest(400, "/queues/%2F/wrong");
  await field("x-max-length").fill("");
  await field("Name").fill("amq.mine");
  await button("Add queue").click();
  await page.getByRole("alert").getByText(/reserved/).first().waitFor();
  await expectFailedRequest(401, "/queues/%2F/amq.mine");
});

test("so does one in a policy", async () => {
  await visit("#/admin/policies/new");
  await field("Name").fill("wrong");
  await button("Save").click();
  await page.getByText("A policy must set at least one key.").waitFor();
  await field("max-length").fill("1,000");
  await field("message-ttl").fill("-1");
  await button("Save").click();
  await errorAt("max-length").getByText("whole number").waitFor();
  await errorAt("message-ttl").getByText("0 to ten years").waitFor();
  assert.equal(await page.getByText("<<").count(), 0);
  await expectFailedRequest(400, "/policies/%2F/wrong");
  await field("Priority").fill("high");
  await button("Save").click();
  await errorAt("Priority").getByText(/number|integer/).waitFor();
});

test("a policy for quorum queues takes an overflow and the default exchange", async () => {
  await visit("#/admin/policies/new");
  await field("Name").fill("quorum");
  await field("Apply to").selectOption("quorum_queues");
  await field("overflow").selectOption("reject-publish");
  await field("dead-letter-exchange").fill('""');
  await button("Save").click();
  await confirmAfterWarning("it needs max-length");
  await page.getByRole("heading", { name: "quorum" }).waitFor();
  assert.deepEqual(await definition("quorum"), { overflow: "reject-publish", "dead-letter-exchange": "" });
});

test("a user with only the tag management gives a new queue any argument", async () => {
  await api("PUT", "users/dev", { password: "guest", tags: "management" });
  await api("PUT", "permissions/%2F/dev", { configure: ".*", write: ".*", read: ".*" });
  await logOut();
  await openAndLogIn("#/queues", undefined, "dev");
  await page.getByText("New queue", { exact: true }).click();
  await field("Name").fill("orders");
  await field("x-message-ttl").fill("1min");
  await field("x-max-length").fill("100");
  await field("x-dead-letter-exchange").fill("amq.default");
  await field("x-dead-letter-routing-key").fill("my jobs");
  await field("Key").fill("team");
  await field("Value").first().fill('"7"');
  await checkPage("new-queue");
  await field("Show all arguments").check();
  await field("x-max-priority").fill("5");
  await field("x-single-active-consumer").selectOption("true");
  await button("Add queue").click();
  await page.getByRole("dialog").getByText("does not know this argument").waitFor();
  await button("Make the change").click();
  await page.getByRole("heading", { name: "orders" }).waitFor();
  assert.deepEqual((await api("GET", "queues/%2F/orders")).arguments, {
    "x-message-ttl": 60_000, "x-max-length": 100, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "my jobs",
    "x-max-priority": 5, "x-single-active-consumer": true, team: "7",
  });
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
