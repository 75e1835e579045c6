/** An AMQP 1.0 client and its messages. integration/page/test_page_amqp10.py starts it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, openAndLogIn, openTab, page, problems } from "./harness";

const SCRIPT = "<img src=x onerror=alert(4)>";

test("a connection shows its sessions, and the credit of each link", async () => {
  await openAndLogIn("#/connections");
  await page.getByRole("row", { name: "AMQP 1-0" }).getByRole("link").first().click();
  const session = page.getByRole("region", { name: "Session 0" });
  await session.getByRole("rowheader", { name: SCRIPT }).waitFor();
  await session.getByText("has not settled: 1.").waitFor();
  const cells = await session.getByRole("row", { name: "worker" }).getByRole("cell").allTextContents();
  assert.deepEqual(cells, ["consumes", "quotes", "0", "1", "–"]);
  await session.getByText("Uncommitted messages: 1. Uncommitted acks: 0.").waitFor();
  await session.getByRole("cell", { name: "controls transactions" }).waitFor();
  await page.getByRole("region", { name: "Session 1" }).getByText("No links.").waitFor();
  await checkPage("amqp10-connection");
  await session.getByRole("link", { name: "quotes" }).click();
});

test("a message shows its value and its subject, and not the header that stores them", async () => {
  await openTab("Messages");
  await page.locator("summary", { hasText: "green tea" }).waitFor();
  await page.locator("summary", { hasText: '{"cups": 2' }).click();
  await page.locator("details[open] dd", { hasText: SCRIPT }).waitFor();
  assert.equal(await page.getByText("x-amqp10").count(), 0);
  await checkPage("amqp10-message");
  assert.deepEqual(problems, []);
});
