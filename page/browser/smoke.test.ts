/** What people do with the page, in a real browser against a real cluster. integration/page/test_page.py starts both. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, openAndLogIn, openTab, page, problems, ready, setPreference } from "./harness";

/** Runs as a script wherever a name is not escaped. */
const QUEUE = "<img src=x onerror=alert(1)>";

test("who logs in comes to the page that the address names", async () => {
  await openAndLogIn("#/queues", () => checkPage("login"));
  await page.getByRole("heading", { name: "Queues", exact: true }).waitFor();
});

test("a queue is made, and a message published to it can be read", async () => {
  await page.getByText("New queue").click();
  await page.getByLabel("Name", { exact: true }).fill(QUEUE);
  await page.getByRole("button", { name: "Add queue" }).click();
  await page.getByRole("heading", { name: QUEUE }).waitFor();
  await openTab("Messages");
  await page.getByText("Publish a message").click();
  await page.getByLabel("Payload", { exact: true }).fill('{"cups":2}');
  await page.getByRole("button", { name: "Publish", exact: true }).click();
  await page.locator("summary", { hasText: '{"cups":2}' }).click();
  assert.equal(await page.locator("pre").textContent(), '{\n  "cups": 2\n}');
  await checkPage("queue");
});

test("a purge asks with the name and the number, and only then takes the messages", async () => {
  const [purge, question] = [page.getByRole("button", { name: "Purge messages" }), page.getByRole("dialog")];
  await ready().getByText("1").waitFor();
  await openTab("Overview");
  await checkPage("queue-overview");
  await purge.click();
  assert.equal(await question.locator("p").textContent(), `Purge queue “${QUEUE}”? Messages to be lost: 1.`);
  await page.keyboard.press("Escape");
  await question.waitFor({ state: "detached" });
  await openTab("Messages");
  await page.locator("summary", { hasText: '{"cups":2}' }).waitFor();
  await openTab("Overview");
  await purge.click();
  await question.getByRole("button", { name: "Purge messages" }).click();
  await ready().getByText("0").waitFor();
  await openTab("Messages");
  await page.getByText("No messages found.").waitFor();
});

test("the keyboard searches queues, and the search survives a reload", async () => {
  await page.getByRole("link", { name: "Queues", exact: true }).click();
  await page.getByRole("heading", { name: "Queues", exact: true }).waitFor();
  await page.keyboard.press("/");
  await page.keyboard.type("ONERROR");
  await page.waitForURL(/name=ONERROR/);
  await page.reload();
  await page.getByRole("link", { name: QUEUE }).waitFor();
  assert.equal(await page.getByRole("searchbox").inputValue(), "ONERROR");
  await checkPage("queues");
});

test("the overview leads to each node and each leader", async () => {
  await page.getByRole("link", { name: "Overview" }).first().click();
  await page.getByText("No growing queues.").waitFor();
  await checkPage("overview");
  await page.getByRole("link", { name: "3 / 3" }).click();
  await page.getByRole("rowheader", { name: "n3" }).waitFor();
  await page.getByText("Metadata").waitFor();
  await checkPage("nodes");
});

test("the user's menu has the preferences, and Korean fits too", async () => {
  await setPreference("Language", "ko");
  await page.locator("button.user").click();
  await checkPage("menu-korean");
  await page.keyboard.press("Escape");
  await setPreference("언어", "en");
});

test("a connection on another node is closed after a confirmation", async () => {
  await page.getByRole("link", { name: "Connections" }).click();
  await page.getByRole("heading", { name: "Connections", exact: true }).waitFor();
  await page.getByRole("checkbox", { name: "Select all" }).check();
  await checkPage("connections");
  await page.getByRole("button", { name: "Close" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Close" }).click();
  await page.getByText("No connections found.").waitFor();
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
