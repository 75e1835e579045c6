/** The forms for users and virtual hosts write only what was meant. Its cluster is new, so guest is the only administrator. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, checkPage, expectFailedRequest, logOut, openAndLogIn, page, problems, visit } from "./harness";

const form = (name: string) => page.locator(`[data-name="${name}"]`);
const submit = (name: string) => form(name).locator("button[type=submit]").click();
const dialog = () => page.getByRole("dialog");
const valuesOf = (name: string) => form(name).getByRole("textbox").evaluateAll((all) => all.map((each) => (each as HTMLInputElement).value));

test("a new user does not replace one of the same name", async () => {
  await api("PUT", "users/anna", { password: "guest", tags: ["management"] });
  const before = await api("GET", "users/anna");
  await visit("#/admin/users");
  await page.getByText("New user").click();
  await page.getByLabel("Name", { exact: true }).fill("anna");
  await page.getByRole("button", { name: "Add user" }).click();
  await page.getByText("This name exists already").waitFor();
  await expectFailedRequest(412, "/api/users/anna");
  assert.deepEqual(await api("GET", "users/anna"), before);
});

test("a name with which the user could not log in is refused", async () => {
  await visit("#/admin/users");
  await page.getByText("New user").click();
  const name = page.getByLabel("Name", { exact: true });
  await name.fill("team:ops");
  await page.getByLabel("Password", { exact: true }).fill("cups");
  await page.getByRole("button", { name: "Add user" }).click();
  await page.locator(".field", { has: name }).getByText("With a colon in the name").waitFor();
  assert.equal((await api("GET", "users")).length, 2);
});

test("a new virtual host does not replace one of the same name", async () => {
  await api("PUT", "vhosts/shop", { description: "Cups" });
  await visit("#/admin/vhosts");
  await page.getByText("New virtual host").click();
  await page.getByLabel("Name", { exact: true }).fill("shop");
  await page.getByRole("button", { name: "Add virtual host" }).click();
  await page.getByText("This name exists already").waitFor();
  await expectFailedRequest(412, "/api/vhosts/shop");
  assert.equal((await api("GET", "vhosts/shop")).description, "Cups");
});

test("a new grant begins empty, and what is typed survives the choice of a virtual host", async () => {
  await visit("#/admin/users/anna");
  await form("permissions").waitFor();
  assert.deepEqual(await valuesOf("permissions"), ["", "", ""]);
  const patterns = { Configure: "^a", Write: "^b", Read: "^c" };
  for (const [label, pattern] of Object.entries(patterns)) await page.getByLabel(label, { exact: true }).fill(pattern);
  await page.getByLabel("Virtual host").first().selectOption("shop");
  await submit("permissions");
  await form("permissions").getByText("Saved.").waitFor();
  assert.deepEqual(await api("GET", "users/anna/permissions"), [{ user: "anna", vhost: "shop", configure: "^a", write: "^b", read: "^c" }]);
});

test("the notice of a save ends with another virtual host, and with the next input", async () => {
  await page.getByLabel("Virtual host").first().selectOption("/");
  await page.getByText("Saved.").waitFor({ state: "detached" });
  await form("permissions").waitFor();
  assert.deepEqual(await valuesOf("permissions"), ["", "", ""]);
  await page.getByLabel("Read", { exact: true }).fill("^d");
  await page.getByLabel("Virtual host").first().selectOption("shop");
  await submit("permissions");
  await page.getByText("Saved.").waitFor();
  assert.deepEqual(await api("GET", "users/anna/permissions"), [{ user: "anna", vhost: "shop", configure: "^a", write: "^b", read: "^d" }]);
  await page.getByLabel("Read", { exact: true }).fill("^e");
  await page.getByText("Saved.").waitFor({ state: "detached" });
});

test("a topic permission keeps the pattern that was not typed, and is for a topic exchange that exists", async () => {
  await api("PUT", "exchanges/%2F/orders", { type: "topic" });
  await api("PUT", "topic-permissions/%2F/anna", { exchange: "amq.topic", write: "^anna", read: "^anna" });
  await visit("#/admin/users/anna");
  await page.getByLabel("Read (bind)").fill("^news");
  await submit("topic-permission");
  await page.getByText("Saved.").waitFor();
  const { write, read } = await api("GET", "topic-permissions/%2F/anna/amq.topic");
  assert.deepEqual([write, read], ["^anna", "^news"]);
  const choices = await page.getByRole("combobox", { name: "Exchange" }).getByRole("option").allTextContents();
  assert.deepEqual(choices.filter((name) => !name.startsWith("amq.rabbitmq.")), ["amq.topic", "orders"]);
  await checkPage("grants");
});

test("no limit is stored if one is invalid", async () => {
  await form("limits").getByLabel("Connections").fill("5");
  await form("limits").getByLabel("Channels per node").fill("many");
  await submit("limits");
  await form("limits").locator("[name=max-channels][aria-invalid=true]").waitFor();
  await expectFailedRequest(400, "/api/user-limits/anna");
  assert.deepEqual(await api("GET", "user-limits/anna"), []);
});

test("the view of a user follows a change of the tags", async () => {
  await api("PUT", "users/anna", { password: "guest", tags: ["policymaker"] });
  await page.getByRole("checkbox", { name: /^policymaker/, checked: true }).waitFor();
  assert.equal(await page.getByRole("checkbox", { name: /^management/ }).isChecked(), false);
});

test("the only administrator is asked before the tag or the user goes", async () => {
  await visit("#/admin/users/guest");
  await page.getByRole("checkbox", { name: /^administrator/ }).uncheck();
  await submit("user-tags");
  await dialog().getByText("This leaves no administrator").waitFor();
  await checkPage("last-administrator");
  await dialog().getByRole("button", { name: "Cancel" }).click();
  await page.getByRole("button", { name: "Delete user" }).click();
  await dialog().getByText(/administrator/).waitFor();
  await dialog().getByRole("button", { name: "Cancel" }).click();
  assert.deepEqual((await api("GET", "users/guest")).tags, ["administrator"]);
});

test("the protection of a virtual host shows in place of its deletion", async () => {
  await api("POST", "vhosts/shop/deletion/protection");
  await visit("#/admin/vhosts/shop");
  await page.getByText("This virtual host is protected from deletion.").waitFor();
  assert.equal(await page.getByRole("button", { name: "Delete virtual host" }).count(), 0);
  await checkPage("protected-vhost");
  await api("DELETE", "vhosts/shop/deletion/protection");
});

test("the deletion of a virtual host names what goes with it, and asks again if more has come", async () => {
  await visit("#/admin/vhosts/shop");
  await api("PUT", "queues/shop/jobs", { durable: true });
  await api("PUT", "exchanges/shop/orders", { type: "fanout" });
  await api("PUT", "policies/shop/brief", { pattern: "^none", definition: { "max-length": 5 } });
  await page.getByRole("button", { name: "Delete virtual host" }).click();
  for (const text of ["Queues: jobs", "Exchanges: orders", "Policies: brief", /permissions: .*anna/]) await dialog().getByText(text).waitFor();
  await checkPage("delete-vhost");
  await api("PUT", "queues/shop/late", { durable: true });
  await dialog().getByRole("button", { name: "Delete virtual host" }).click();
  await dialog().getByText(/Nothing was deleted.*Queues to be lost: 2/).waitFor();
  await dialog().getByRole("button", { name: "Cancel" }).click();
  assert.equal((await api("GET", "queues/shop")).length, 2);
});

test("the firehose does not bring back a virtual host that was deleted", async () => {
  await visit("#/admin/vhosts/shop");
  await form("firehose").waitFor();
  await api("DELETE", "vhosts/shop");
  await form("firehose").click();
  await page.getByText("changed or deleted this meanwhile").waitFor();
  assert.deepEqual(await api("GET", "vhosts?columns=name"), [{ name: "/" }]);
});

test("the page follows the tags of the user who is logged in", async () => {
  await visit("#/admin/policies");
  await logOut();
  await openAndLogIn("#/admin/policies", undefined, "anna");
  await page.getByRole("heading", { name: "Policies" }).waitFor();
  const users = page.getByRole("link", { name: "Users", exact: true });
  assert.equal(await users.count(), 0);
  await api("PUT", "users/anna", { password: "guest", tags: ["administrator"] });
  await users.waitFor();
  await page.reload();
  await users.waitFor();
});

test("an administrator without any permission can give some", async () => {
  await visit("#/admin/users/anna");
  await page.getByLabel("Read", { exact: true }).fill("^jobs$");
  await submit("permissions");
  await page.getByRole("cell", { name: "^jobs$" }).waitFor();
});

test("the console has no errors but those of the deleted virtual host", () => {
  assert.deepEqual(problems.filter((problem) => !/status of 404 .*\/shop/.test(problem)), []);
});
