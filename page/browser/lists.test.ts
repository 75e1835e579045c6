/** Long lists: how much of them is drawn, and what can be taken along. integration/page/test_page_lists.py makes the queues. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { openAndLogIn, page, problems } from "./harness";

/** Click on something that saves a file, and read the file. */
async function saved(button: string): Promise<string> {
  const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("button", { name: button }).click()]);
  return readFileSync(await download.path(), "utf8");
}

test("of a list of thousands, the browser draws one page", async () => {
  await openAndLogIn("#/overview");
  await page.getByRole("link", { name: "Queues", exact: true }).click();
  await page.getByText("5,000 of 5,000", { exact: true }).waitFor();
  assert.equal(await page.locator("tbody tr").count(), 50);
});

test("what the search finds is saved as CSV, also what other pages have", async () => {
  await page.getByRole("searchbox").fill("orders.1");
  await page.getByText("1,111 of").waitFor();
  const [heads, ...rows] = (await saved("Export CSV")).split("\r\n");
  assert.equal(heads?.startsWith('\ufeff"name","vhost","state","messages_ready"'), true);
  assert.equal(rows.length, 1112);
  assert.match(rows[0] ?? "", /^"orders\.1","\/","running",0,0,/);
});

test("a spreadsheet takes no name for a formula, and JSON has the name as it is", async () => {
  await page.getByRole("searchbox").fill("=1+1");
  await page.getByText("1 of 5,000", { exact: true }).waitFor();
  assert.match(await saved("Export CSV"), /\n"'=1\+1",/);
  assert.equal(JSON.parse(await saved("Export JSON"))[0].name, "=1+1");
});

test("bindings are saved, too", async () => {
  await page.goto(`${process.env["PAGE"]}#/exchanges/%2F/amq.fanout`);
  assert.match(await saved("Export CSV"), /"amq\.fanout","\/","'=1\+1"/);
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
