/**
 * Connections, and many things done at once. integration/page/test_page_exchanges.py starts it, with a client that calls
 * everything by a script.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, openAndLogIn, openTab, page, problems, setPreference } from "./harness";

/** Runs as a script wherever a name is not escaped. */
const SCRIPT = "<img src=x onerror=alert(2)>";
const PATH = encodeURIComponent(SCRIPT);

test("a connection shows which consumer has unacked messages, and since when", async () => {
  await openAndLogIn("#/connections");
  await page.getByRole("link", { name: SCRIPT }).click();
  await page.getByRole("heading", { name: SCRIPT }).waitFor();
  const consumer = page.getByRole("row", { name: SCRIPT });
  await consumer.getByRole("cell", { name: /\d s ago$/ }).waitFor();
  assert.match((await consumer.textContent()) ?? "", /122\d+ s ago$/);  // channel 1, prefetch 2, 2 unacknowledged
  await checkPage("connection");
  await consumer.getByRole("link", { name: SCRIPT }).click();
  await page.getByText("Unacked: 2.").waitFor();
});

test("no name, key, header or text is run, on whichever page it stands", async () => {
  await openTab("Messages");
  await page.locator("summary", { hasText: SCRIPT }).first().click();
  await page.locator(".messages dt", { hasText: SCRIPT }).first().waitFor();
  for (const address of [`exchanges/${PATH}`, `exchanges/${PATH}?via=${PATH}&key=${PATH}&headers=${PATH}`, `exchanges/${PATH}/${PATH}`, "exchanges"]) {
    await page.evaluate((to) => { location.hash = `#/${to}`; }, address);
    await page.getByRole("link", { name: SCRIPT }).first().waitFor();
  }
  await setPreference("Language", "ko");
  await page.getByRole("link", { name: SCRIPT }).first().waitFor();
  await setPreference("언어", "en");
  assert.equal(await page.locator("img").count(), 0);
});

test("what is selected is closed or deleted at once, after a confirmation", async () => {
  await page.getByRole("link", { name: "Connections" }).click();
  await page.getByRole("checkbox", { name: /^Select .+:/ }).check();
  await page.getByRole("button", { name: "Close" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Close" }).click();
  await page.getByText("No connections found.").waitFor();
  await page.getByRole("link", { name: "Queues", exact: true }).click();
  await page.getByRole("heading", { name: "Queues", exact: true }).waitFor(); // both pages have a search
  await page.getByRole("searchbox").fill("alert(2)");
  await page.getByText(/^1 of \d+$/).waitFor();
  await page.getByRole("checkbox", { name: "Select all" }).check();
  await checkPage("queues-selected");
  await page.getByRole("button", { name: "Delete queue" }).click();
  const question = page.getByRole("dialog");
  assert.match((await question.textContent()) ?? "", /Messages to be lost: 3\./);
  await question.getByRole("button", { name: "Delete queue" }).click();
  await page.getByText("No queues found.").waitFor();
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
