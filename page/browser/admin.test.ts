/** What administrators do with the page. integration/page/test_page_admin.py starts it, with a queue "jobs" that has a message. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { checkPage, expectFailedRequest, openAndLogIn, page, problems } from "./harness";

/** Runs as a script wherever a name is not escaped. */
const NAME = "<img src=x onerror=alert(1)>";

test("an administrator adds a user, and is asked to let the user in", async () => {
  await openAndLogIn("#/admin");
  await page.getByRole("link", { name: "guest" }).waitFor();
  await checkPage("users");
  await page.getByText("New user").click();
  await page.getByLabel("Name", { exact: true }).fill(NAME);
  await page.getByLabel("Password", { exact: true }).fill("cups");
  await page.getByRole("checkbox", { name: /^monitoring/ }).check();
  await checkPage("new-user");
  await page.getByRole("button", { name: "Add user" }).click();
  await page.getByRole("heading", { name: NAME }).waitFor();
  await page.getByText("This user has no access to any virtual host yet.").waitFor();
});

test("a pattern shows what it finds while somebody types it", async () => {
  const write = page.getByLabel("Write", { exact: true });
  const below = page.locator(".field", { has: write });
  await write.fill("^jo");
  await below.getByText("Queues: 1 (jobs)").waitFor();
  await below.getByText("Exchanges").waitFor({ state: "detached" });
  await write.fill("(");
  await below.getByText("invalid pattern '(': missing )").waitFor();
  await expectFailedRequest(400, "/api/matches/");
  await write.fill("^jobs$|^amq.default$");
  await below.getByText("Exchanges: 1 (amq.default)").waitFor();
  await page.getByRole("button", { name: "Set permissions" }).click();
  await page.getByRole("cell", { name: "^jobs$|^amq.default$" }).waitFor();
  await checkPage("user");
});

test("a pattern for routing keys shows those of the bindings", async () => {
  await page.getByText("Topic permissions", { exact: true }).click();
  const write = page.getByLabel("Write (publish)", { exact: true });
  await write.fill("^order");
  await page.locator(".field", { has: write }).getByText("Binding keys: 1 (order.new)").waitFor();
  await checkPage("topics");
  await page.getByRole("form", { name: "Set a topic permission" }).getByRole("button").click();
  await page.getByRole("cell", { name: "^order", exact: true }).waitFor();
});

test("what is wrong with a limit stands beside it", async () => {
  const form = page.getByRole("form", { name: "Limits" });
  await form.getByLabel("Connections").fill("5");
  await form.getByLabel("Channels per node").fill("many");
  await form.getByRole("button", { name: "Save" }).click();
  await form.locator(".field", { hasText: "Channels per node" }).getByText(/integer|number/).waitFor();
  await expectFailedRequest(400, "/api/user-limits/");
  assert.equal(await form.getByLabel("Connections").inputValue(), "5");
  await form.getByLabel("Channels per node").fill("");
  await form.getByLabel("Publish rate").fill("600/min");
  await form.getByText("= 10 per second").waitFor();
  await form.getByRole("button", { name: "Save" }).click();
  await form.getByText("Saved.").waitFor();
  await checkPage("limits");
});

test("a user is deleted after a confirmation", async () => {
  await page.getByRole("button", { name: "Delete user" }).click();
  const question = page.getByRole("dialog");
  assert.match((await question.textContent()) ?? "", /Delete user “<img src=x onerror=alert\(1\)>” with all permissions/);
  await question.getByRole("button", { name: "Delete user" }).click();
  await page.getByRole("heading", { name: "Users" }).waitFor();
  await page.getByRole("link", { name: "guest" }).waitFor();
  assert.equal(await page.getByRole("link", { name: NAME }).count(), 0);
});

test("whoever deletes a virtual host sees how much would be lost", async () => {
  await page.getByRole("link", { name: "Virtual hosts" }).click();
  await page.getByText("New virtual host").first().click();
  await page.getByLabel("Name", { exact: true }).fill(NAME);
  await page.getByRole("button", { name: "Add virtual host" }).click();
  await page.getByRole("heading", { name: NAME }).waitFor();
  await page.getByRole("link", { name: "Virtual hosts" }).click();
  await page.getByRole("link", { name: NAME }).waitFor();
  await checkPage("vhosts");
  await page.getByRole("link", { name: "shop" }).click();
  await page.getByRole("cell", { name: ".*" }).first().waitFor();
  await checkPage("vhost");
  await page.getByRole("button", { name: "Delete virtual host" }).click();
  const question = page.getByRole("dialog");
  assert.equal(
    await question.locator("p").textContent(),
    "Delete virtual host “shop”? Queues to be lost: 2. Messages: 1.",
  );
  await question.getByRole("button", { name: "Delete virtual host" }).click();
  await page.getByRole("heading", { name: "Virtual hosts" }).waitFor();
  await page.getByRole("link", { name: NAME }).waitFor();
  assert.equal(await page.getByRole("link", { name: "shop" }).count(), 0);
});

test("a policy is refused beside the field that is wrong, and shows the queues that it is for", async () => {
  await page.getByRole("link", { name: "Policies", exact: true }).click();
  await page.getByRole("link", { name: "New policy" }).click();
  await page.getByLabel("Name", { exact: true }).fill(NAME);
  const pattern = page.getByLabel("Pattern", { exact: true });
  await pattern.fill("^jo");
  await page.locator(".field", { has: pattern }).getByText("Queues: 1 (jobs)").waitFor();
  const ttl = page.getByLabel("message-ttl");
  await ttl.fill("an hour");
  await page.getByLabel("max-length", { exact: true }).fill("1000");
  await page.getByRole("button", { name: "Save" }).click();
  await page.locator(".field", { has: ttl }).getByText('"an hour" is not a valid message TTL').waitFor();
  await expectFailedRequest(400, "/api/dry-run/policies/");
  assert.equal(await ttl.evaluate((field) => field === document.activeElement), true);
  await ttl.fill("3600000");
  await page.locator(".field", { has: ttl }).getByText("= 1 hour").waitFor();
  await ttl.fill("60min");
  await page.locator(".field", { has: ttl }).getByText("= 60 minutes").waitFor();
  await page.getByText('"an hour" is not').waitFor({ state: "detached" });
  await page.getByRole("button", { name: "Preview" }).click();
  await page.getByRole("group", { name: "Queues and exchanges that change: 1" }).getByText("message-ttl: none → 3600000").waitFor();
  await checkPage("new-policy");
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByRole("heading", { name: NAME }).waitFor();
  await page.getByRole("link", { name: "Policies", exact: true }).click();
  await page.getByText("message-ttl: 3600000").waitFor();
  await checkPage("policies");
});

test("a live argument that would drop a message is set only after a question", async () => {
  await page.getByRole("link", { name: "Queues", exact: true }).click();
  await page.getByRole("link", { name: "jobs" }).click();
  await page.getByText("Change an argument").click();
  const value = page.getByRole("textbox", { name: "x-max-length" });
  await value.fill("0");
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByRole("dialog").getByText("1 of its 1 messages are dropped at once").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Cancel" }).click();
  await value.fill("5");
  await page.getByRole("button", { name: "Preview" }).click();
  await page.getByText("This would drop no queued message").waitFor();
  assert.equal(await page.getByText("changed at runtime").count(), 0);
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByRole("row", { name: "max-length 5" }).getByText("changed at runtime").waitFor();
  await checkPage("live-argument");
});

test("a queue leads to the policy that its settings come from", async () => {
  await page.getByRole("link", { name: "Queues", exact: true }).click();
  await page.getByRole("link", { name: "jobs" }).click();
  const row = page.getByRole("row", { name: "message-ttl" });
  await row.getByText("= 1 hour").waitFor();
  assert.equal(await row.textContent(), `message-ttl3600000 = 1 hourpolicy ${NAME}`);
  await row.getByRole("link").click();
  await page.getByRole("heading", { name: NAME }).waitFor();
  assert.equal(await page.getByLabel("message-ttl").inputValue(), "3600000");
  await page.getByLabel("retain-acked", { exact: true }).fill("1h");
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByRole("dialog").getByText("a change of its argument sets the stricter 5").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Make the change" }).click();
  await page.getByText("Saved.").waitFor();
  await page.getByRole("button", { name: "Delete policy" }).click();
  await page.getByRole("dialog").getByText("retain-acked ends").waitFor();
  await checkPage("delete-policy");
  await page.getByRole("dialog").getByRole("button", { name: "Delete policy" }).click();
  await page.getByText("No policies found.").waitFor();
});

test("an import shows what would change, and then changes it", async () => {
  await page.getByRole("link", { name: "Definitions" }).click();
  const saved = page.waitForEvent("download");
  await page.getByRole("button", { name: "Download" }).click();
  const definitions = JSON.parse(readFileSync(await (await saved).path(), "utf8"));
  const [jobs] = definitions.queues;
  definitions.queues.push({ ...jobs, name: "cups" }, { ...jobs, name: "river", arguments: { "x-queue-type": "delayed" } });
  definitions.parameters.push({ vhost: "/", component: "shovel", name: "mover", value: {} });
  definitions.policies.push({ vhost: "/", name: "brief", pattern: "^jobs", definition: { "message-ttl": 3_600_000 } });
  definitions.vhosts.find((vhost: { name: string }) => vhost.name === "/").description = "Cups";
  await page.getByLabel("File").setInputFiles({
    name: "definitions.json", mimeType: "application/json", buffer: Buffer.from(JSON.stringify(definitions)),
  });
  const numbers = page.locator(".numbers");
  await numbers.waitFor();
  const status = (await numbers.locator("dd").allTextContents()).map(Number);
  assert.deepEqual([status[0], status[1], status[3]], [3, 1, 1]);
  await page.getByRole("group", { name: "Queues and exchanges that change: 1" }).getByText("message-ttl: none → 3600000").waitFor();
  await page.getByText("src-uri is required").waitFor();
  await page.getByText('unsupported queue type').waitFor();
  await checkPage("import");
  await page.getByRole("button", { name: "Import definitions" }).click();
  await page.getByText("Definitions imported.").waitFor();
  assert.deepEqual((await numbers.locator("dd").allTextContents()).map(Number), status);
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
