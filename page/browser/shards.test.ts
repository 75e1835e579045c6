/** On a node without a replica of the queue `far`: its numbers and messages, and what is shown once its replica is gone. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, control, openAndLogIn, openTab, page, problems, ready } from "./harness";

test("the queue is shown with its place", async () => {
  await openAndLogIn("#/queues/%2F/far");
  await ready().getByText("1").waitFor();
  await page.getByText(/In shard \d+, on n\d\. Leader: n\d/).waitFor();
  await openTab("Messages");
  await page.getByText("from afar").first().waitFor();
  await openTab("Overview");
});

test("without a replica in reach, no number is made up", async () => {
  await control("kill");
  await page.getByText("No replica of this queue responds.").waitFor();
  await ready().getByText("?").waitFor();
  await checkPage("queue-down");
  await page.getByRole("link", { name: "Queues" }).first().click();
  await page.getByRole("row", { name: /far down \? \?/ }).waitFor();
  await checkPage("queues-down");
  await page.getByRole("link", { name: "Overview" }).first().click();
  await page.getByText(/No replica of these shards responds: \d+\./).waitFor();
  await checkPage("shards-down");
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
