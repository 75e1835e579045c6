/** A node dies during a move. The result is true, or says that it is only a part. integration/page/test_page_messages.py starts it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, control, page, visit } from "./harness";

const TOTAL = Number(process.env["TOTAL"]);
const numberAfter = (label: string, text: string) => Number(new RegExp(`${label}[^:]*: ([\\d,]+)`).exec(text)?.[1]?.replaceAll(",", "") ?? 0);

/** Move all, and run a command once the second batch is on its way. Returns the result, which it has checked. */
async function moveDuring(source: string, command: string): Promise<string> {
  await visit(`#/queues/%2F/${source}/messages`);
  await page.getByLabel("Select all that match").check();
  await page.getByText(`Selected: ${TOTAL.toLocaleString("en")}`).waitFor();
  await page.getByLabel("Target queue").fill(`${source}-to`);
  const second = page.waitForRequest((request) => request.url().endsWith("/messages/move") && "from" in request.postDataJSON());
  await page.getByRole("button", { name: "Move", exact: true }).click();
  await second;
  await control(command);
  const result = await page.locator(".outcome p").innerText({ timeout: 120_000 });
  await control("start");
  const [moved, pending, open] = ["Messages moved", "Still on the way", "Not (?:confirmed|done)"].map((label) => numberAfter(label, result));
  assert.equal(moved! + pending! + open!, TOTAL, result);
  assert.equal(result.includes("This is only a part."), open! > 0, result);
  const arrived = (await api("GET", `queues/%2F/${source}-to`)).messages_total;
  const possible = moved! + pending! + numberAfter("Not confirmed", result);
  assert.ok(moved! <= arrived && arrived <= possible, `${arrived} have arrived. ${result}`);
  return result;
}

test("the leader of the queue dies during a move", async () => {
  await moveDuring("first", "kill the leader");
});

test("the node that serves the page dies during a move, and the rest is moved afterwards", async () => {
  assert.match(await moveDuring("second", "kill this node"), /^Messages moved: [\d,]+\. This is only a part\. Not confirmed/);
  await page.reload();
  await page.getByLabel("Select all that match").check();
  await page.getByLabel("Target queue").fill("second-to");
  await page.getByRole("button", { name: "Move", exact: true }).click();
  await page.getByText("No messages found.").waitFor();
});
