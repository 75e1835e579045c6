/** An administrator looks at one node from another, scrubs and shrinks it, and sees it go down. Others may do less. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, control, logOut, openAndLogIn, page, problems, setPreference } from "./harness";

const { PAGE = "" } = process.env;
const card = (name: string) => page.getByRole("region", { name, exact: true });

test("the table leads to a node, which shows what holds its memory", async () => {
  await openAndLogIn("#/nodes");
  await page.locator("table.members").getByRole("link", { name: "n2" }).click();
  await page.getByRole("heading", { name: "n2" }).waitFor();
  await card("Memory").getByText(/MiB of 1 GiB \(\d+%\)/).waitFor();
  await card("Memory").getByRole("link", { name: "backlog" }).first().waitFor();
  await card("Scrub").getByText("No scrub has ended yet.").waitFor();
  await checkPage("node");
});

test("a shrink says what it gave back, also if that is nothing", async () => {
  for (const outcome of [/^The last shrink gave back \d+.* MiB/, /^The last shrink gave nothing back/]) {
    await card("Disk").getByRole("button", { name: "Shrink" }).click();
    await page.getByRole("dialog").getByText(/store of n2 back/).waitFor();
    await page.getByRole("dialog").getByRole("button", { name: "Shrink" }).click();
    await card("Disk").getByText(outcome).waitFor();
  }
});

test("a scrub shows its progress, and then its result", async () => {
  await card("Scrub").getByRole("button", { name: "Scrub now" }).click();
  await card("Scrub").getByRole("progressbar").waitFor();
  await checkPage("node-scrubbing");
  await card("Scrub").getByText(/^Last scrub: .* It found no damage\.$/).waitFor({ timeout: 120_000 });
  await setPreference("Language", "ko");
  await checkPage("node-korean");
  await setPreference("언어", "en");
});

test("a node that is down has no figures and no buttons for its disk, and an alarm leads to it", async () => {
  await control("kill n3");
  await page.getByRole("link", { name: "Overview" }).click();
  await page.getByRole("region", { name: "Alarms" }).getByRole("link", { name: "n3" }).first().click();
  await page.getByText(/^This node does not answer/).waitFor();
  assert.equal(await page.getByRole("button", { name: /Shrink|Scrub/ }).count(), 0);
  await checkPage("node-down");
  await control("start n3");
  await card("Memory").getByText(/MiB of 1 GiB/).waitFor();
});

test("a name that is no node's says so", async () => {
  await page.goto(`${PAGE}#/nodes/${encodeURIComponent("<img src=x onerror=alert(1)>")}`);
  await page.getByText("The cluster has no node of this name.").waitFor();
});

test("a monitor gets no buttons, and no queue of a vhost that is closed to them", async () => {
  await logOut();
  await openAndLogIn("#/nodes/n2", undefined, "mona");
  await card("Memory").getByText("the program").waitFor();
  await card("Scrub").getByText(/It found no damage/).waitFor();
  await card("Disk").getByText(/^The last shrink/).waitFor();
  assert.equal(await page.getByRole("main").getByRole("button").count(), 0);
  assert.equal(await page.getByText("backlog").count(), 0);
});

test("without the tag, a node is a name and no link", async () => {
  await logOut();
  await openAndLogIn("#/queues", undefined, "ben");
  await page.getByRole("row", { name: /backlog/ }).getByText(/^n\d$/).waitFor();
  assert.equal(await page.locator("a.node").count(), 0);
  await page.goto(`${PAGE}#/nodes/n2`);
  await page.locator("p.stale").waitFor();
  assert.equal(await card("Memory").count(), 0);
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
