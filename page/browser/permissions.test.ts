/** The page offers what tags and permissions allow, and nothing else. integration/page/test_page_queues.py sets the users up. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, control, expectFailedRequest, logOut, openAndLogIn, openTab, page, problems } from "./harness";

const FORBIDDEN = "You do not have permission to do this.";

const open = (path: string) => page.goto(page.url().replace(/#.*/, `#/${path}`));
const button = (name: string | RegExp) => page.getByRole("button", { name });
const linksOf = (name: string) => page.getByRole("navigation", { name }).getByRole("link").allTextContents();

async function switchTo(user: string, path: string): Promise<void> {
  await logOut();
  await openAndLogIn(`#/${path}`, undefined, user);
}

/** Call it once something is visible that depends on the same permissions. */
async function assertAbsent(...texts: string[]): Promise<void> {
  for (const text of texts) assert.equal(await page.getByText(text).count(), 0, text);
}

test("a user without a vhost sees why, and sees a queue as soon as it is allowed", async () => {
  const isWatched = page.waitForRequest((request) => /api\/watch.*tea/.test(request.url()));
  await openAndLogIn("#/queues/%2F/tea", undefined, "anna");
  await page.getByText("You have no access to any virtual host.").waitFor();
  await page.getByText(FORBIDDEN).waitFor();
  await expectFailedRequest(401, "/api/queues/%2F/tea");
  await isWatched; // so the node pushes the change, and the page does not poll
  await control("let anna in");
  await page.getByRole("heading", { name: "Settings" }).waitFor();
});

test("empty permissions offer no action", async () => {
  await openTab("Messages");
  await page.getByText("Browsing requires the read permission on this queue.").waitFor();
  await assertAbsent("Publish a message", "Refresh");
  await openTab("Bindings");
  await page.getByRole("cell", { name: "green" }).waitFor();
  await assertAbsent("New binding", "Remove");
  await openTab("Overview");
  await page.getByRole("row", { name: "max-length" }).getByText("policy short").waitFor();
  await assertAbsent("Danger zone", "Pause consumers");
  assert.equal(await page.getByRole("link", { name: "short" }).count(), 0);
  await open("queues?name=tea");
  await page.getByRole("link", { name: "tea", exact: true }).waitFor();
  await assertAbsent("New queue", "Select rows");
  assert.equal(await page.getByRole("checkbox").count(), 0);
  await open("exchanges/%2F/kitchen");
  await page.getByRole("cell", { name: "green" }).waitFor();
  await assertAbsent("Publish a message", "Delete exchange", "New binding");
  await open("exchanges");
  await page.getByRole("link", { name: "Binding graph" }).waitFor();
  await assertAbsent("New exchange");
});

test("the graph of one vhost is never shown under the name of another", async () => {
  await open("exchanges/%2F?exchange=kitchen");
  await page.locator(".node", { hasText: "kitchen" }).waitFor();
  await open("exchanges/closed");
  await page.getByText(FORBIDDEN, { exact: true }).waitFor();
  await expectFailedRequest(401, "/closed");
  assert.equal(await page.locator(".node").count(), 0);
});

test("the log and the admin section are not linked, and name the tag that they need", async () => {
  assert.deepEqual(await linksOf("Pages"), ["Overview", "Queues", "Exchanges", "Connections"]);
  await open("log");
  await page.getByText("This requires the monitoring or administrator tag.").waitFor();
  await open("admin");
  await page.getByText("This requires the administrator tag").waitFor();
});

test("a new permission shows its buttons without a reload, for the names that it matches", async () => {
  await open("queues/%2F/tea");
  await control("let anna read tea");
  await button("Purge messages").waitFor();
  await assertAbsent("Delete queue");
  await openTab("Messages");
  await page.getByLabel("Select message sencha").check();
  await button("Delete messages").waitFor();
  await button("Move").waitFor();
  await assertAbsent("Deliver now", "Publish a message");
  await checkPage("restricted-messages");
  await open("exchanges/%2F/kitchen");
  await page.getByRole("heading", { name: "Publish a message" }).waitFor();
  await button(/^Remove: kitchen → teapot/).waitFor();
  assert.equal(await button(/^Remove: /).count(), 1);
  await assertAbsent("Delete exchange");
});

test("a bulk action applies to the selected queues that it is allowed for", async () => {
  await open("queues?name=tea");
  await page.getByLabel("Select teapot").waitFor();
  assert.equal(await page.getByLabel("Select steam").count(), 0);
  await page.getByLabel("Select all").check();
  await checkPage("restricted-queues");
  await button("Delete queue (1 of 2)").click();
  await page.getByRole("dialog").getByText("Delete queue “teapot”?").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Delete queue" }).click();
  await page.getByRole("link", { name: "teapot" }).waitFor({ state: "detached" });
});

test("a monitoring user sees the connections of others, and cannot close them", async () => {
  await switchTo("mona", "connections");
  await page.getByRole("cell", { name: "guest" }).waitFor();
  assert.equal(await page.getByRole("checkbox").count(), 0);
  await page.getByRole("rowheader").getByRole("link").first().click();
  await page.getByRole("heading", { name: "Channels" }).waitFor();
  await assertAbsent("Close connection");
});

test("a policymaker sees the policies, and nothing else of the admin section", async () => {
  await switchTo("paul", "admin/users");
  await page.getByRole("link", { name: "New policy" }).waitFor();
  assert.deepEqual(await linksOf("Administration"), ["Policies"]);
  await open("queues/%2F/tea");
  await page.getByRole("link", { name: "short" }).waitFor();
});

test("an administrator without permissions can only pause a queue", async () => {
  await switchTo("adam", "queues/%2F/tea/messages");
  await page.getByText("Browsing requires the read permission").waitFor();
  await openTab("Overview");
  await button("Pause consumers").waitFor();
  await assertAbsent("Danger zone");
});

test("an exclusive queue offers nothing that only its connection may do", async () => {
  await switchTo("guest", "queues/%2F/private/messages");
  await page.getByText("accessible only to its own connection").waitFor();
  await openTab("Overview");
  await page.getByText("Exclusive: deleted when").waitFor();
  await assertAbsent("Danger zone", "Pause consumers");
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
