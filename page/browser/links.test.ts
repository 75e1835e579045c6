/** Links are watched, added and controlled. integration/page/test_page_links.py starts it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, expectFailedRequest, logOut, openAndLogIn, page, problems } from "./harness";

const { ODD = "" } = process.env;
const row = (name: string) => page.getByRole("row").filter({ hasText: name });
const shows = (name: string, text: string | RegExp) => row(name).getByText(text, { exact: true }).waitFor();

async function act(name: string, action: string): Promise<void> {
  await page.getByRole("button", { name: `${action}: ${name}` }).click();
  await page.locator("dialog").getByRole("button", { name: action }).click();
}

test("each link has its state, its lag and its reason", async () => {
  await openAndLogIn("#/overview");
  await page.getByRole("link", { name: "Links", exact: true }).click();
  await shows("unrouted", "blocked");
  await shows("unrouted", "7");
  await shows(ODD, /link_targets/);
  assert.doesNotMatch(await row(ODD).innerText(), /guest/);
});

test("a shovel is added, but not with a wrong URI, nor over another", async () => {
  await page.locator("summary", { hasText: "New shovel" }).click();
  const field = (end: string, name: string) => page.getByRole("group", { name: end }).getByRole("textbox", { name });
  const add = () => page.getByRole("button", { name: "Add shovel" }).click();
  await page.getByLabel("Name", { exact: true }).fill("unrouted");
  await field("Source", "Queue").fill("orders");
  await field("Destination", "Queue").fill("archive");
  await add();
  await page.getByText("This name exists already").waitFor();
  await expectFailedRequest(412, "parameters/shovel");
  await page.getByLabel("Name", { exact: true }).fill("mover");
  await field("Destination", "URI").fill("nonsense");
  await add();
  await expectFailedRequest(400, "parameters/shovel");
  await page.getByRole("group", { name: "Destination" }).getByRole("alert").filter({ hasText: "expected amqp://" }).waitFor();
  await checkPage("links");
  await field("Destination", "URI").fill("");
  await add();
  await row("mover").locator("[data-label=Forwarded]").getByText("120").waitFor();
});

test("a shovel to an address speaks AMQP 1.0", async () => {
  const destination = page.getByRole("group", { name: "Destination" });
  await page.getByLabel("Name", { exact: true }).fill("feeder");
  await page.getByRole("group", { name: "Source" }).getByRole("textbox", { name: "Queue" }).fill("invoices");
  await destination.getByLabel("Type").selectOption("address");
  await destination.getByRole("textbox", { name: "AMQP 1.0 address" }).fill("/queues/archive");
  await page.getByRole("button", { name: "Add shovel" }).click();
  await row("feeder").locator("[data-label=Forwarded]").getByText("30").waitFor();
  await shows("feeder", /address \/queues\/archive/);
  await destination.getByLabel("Type").selectOption("address");
  await checkPage("links-amqp10");
});

test("a link with an odd name is paused, resumed, restarted and deleted", async () => {
  await act(ODD, "Pause");
  await shows(ODD, "paused");
  await act(ODD, "Resume");
  await shows(ODD, "failed");
  await Promise.all([page.waitForResponse((response) => response.url().endsWith("/restart") && response.ok()), act(ODD, "Restart")]);
  await act(ODD, "Delete");
  await row(ODD).waitFor({ state: "detached" });
});

test("for federation, the question names the whole upstream", async () => {
  await page.getByRole("button", { name: "Delete: amq.fanout" }).click();
  await page.getByText("Delete the upstream “paris” in the virtual host “/”, with all its links?").waitFor();
  await page.getByRole("button", { name: "Cancel" }).click();
});

test("a monitor searches, and can change nothing", async () => {
  await logOut();
  await openAndLogIn("#/links", undefined, "watcher");
  await shows("unrouted", "blocked");
  await page.getByRole("searchbox").fill("mover");
  await row("unrouted").waitFor({ state: "detached" });
  await shows("mover", "running");
  assert.equal(await page.locator("tbody button, details.new").count(), 0);
  assert.deepEqual(problems, []);
});
