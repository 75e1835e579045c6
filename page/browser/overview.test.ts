/** What people see of the cluster: charts of any time, and a node that dies and comes back. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, control, openAndLogIn, page, problems, setPreference } from "./harness";

const { VICTIM = "" } = process.env;
const rates = () => page.locator("figure").filter({ hasText: "Message rates (per second)" });
const published = () => rates().getByRole("button", { name: /^Publish/ });
const drawn = () => page.evaluate<string>("new Promise(requestAnimationFrame).then(() => document.querySelector('canvas').toDataURL())");

test("charts begin with the nodes' history, and keep moving", async () => {
  await openAndLogIn("#/overview");
  await rates().getByText("Data since").waitFor();
  await rates().getByRole("button", { name: /^Publish [1-9]/ }).waitFor();
  const before = await drawn();
  while ((await drawn()) === before);
});

test("a click on a name hides its line, and the pointer shows the values of its time", async () => {
  await published().click();
  assert.equal(await published().getAttribute("aria-pressed"), "false");
  await published().click();
  const box = await rates().locator(".chart").boundingBox();
  assert.ok(box);
  await page.mouse.move(box.x + box.width - 40, box.y + box.height / 2);
  await rates().getByText(/\d\d:\d\d:\d\d$/).waitFor();
  await page.mouse.move(0, 0);
});

test("the time format survives a reload", async () => {
  await setPreference("Time format", "UTC");
  await page.reload();
  await rates().getByText(/Data since .*\d\d:\d\d:\d\d UTC\./).waitFor();
  await setPreference("Time format", "Relative");
  await rates().getByText(/Data since .*\d\d:\d\d:\d\d\./).waitFor();
});

test("each rate says what it counts", async () => {
  // Somebody publishes to a queue, and nobody takes messages from it.
  await rates().getByRole("button", { name: /^Publish [1-9]/ }).waitFor();
  await rates().getByRole("button", { name: "Deliver 0" }).waitFor();
  await page.getByRole("link", { name: "Queues", exact: true }).click();
  await page.getByRole("rowheader").getByRole("link", { name: "flow" }).waitFor();
  const cells = await page.getByRole("row").filter({ hasText: "flow" }).locator("th, td").allInnerTexts();
  const heads = await page.locator("thead").locator("th, td").allInnerTexts();
  const rateOf = (name: string) => Number(cells[heads.indexOf(name)]);
  assert.ok(rateOf("Published /s") > 0);
  assert.equal(rateOf("Delivered /s"), 0);
  await page.getByRole("link", { name: "Overview" }).first().click();
});

test("the time of charts goes along to other pages, and survives a reload", async () => {
  await page.getByLabel("Unit").selectOption("days");
  await page.getByLabel("Length").fill("3");
  await page.keyboard.press("Tab");
  await page.waitForURL(/last=3d/);
  await page.getByRole("link", { name: "Queues", exact: true }).click();
  await page.getByRole("rowheader").getByRole("link", { name: "flow" }).click();
  await page.reload();
  await page.getByRole("heading", { name: "flow" }).waitFor();
  await rates().getByRole("button", { name: /^Publish \d/ }).waitFor();
  const since = await rates().getByText("Data since").textContent() ?? "";
  const today = await page.evaluate<string>(`new Date().toLocaleString("en", { month: "short", day: "numeric" })`);
  assert.ok(!since.includes(`${today},`), `the chart of a queue begins with the day that the nodes keep: ${since}`);
  assert.equal(await page.getByLabel("Length").inputValue(), "3");
  await page.getByRole("link", { name: "Overview" }).first().click();
  await page.getByRole("heading", { name: "Overview" }).waitFor();
  await page.getByLabel("Unit").selectOption("minutes");
});

test("a node dies, others lead its shards, and the page says what to do until it is back", async () => {
  await page.getByText("No alarms.").waitFor();
  await page.getByRole("link", { name: "Cluster", exact: true }).click();
  await page.getByText("All replicas are up.").waitFor();
  await page.getByRole("row").filter({ hasText: VICTIM }).getByRole("cell", { name: /^\d+%$/ }).first().waitFor();
  await control("kill");
  const alarms = page.locator(".alarms");
  await alarms.locator("summary").getByText(new RegExp(`${VICTIM} is (unreachable|down)`)).click();
  await alarms.getByText("Queues keep working").waitFor();
  await page.getByText(`before: ${VICTIM}`).first().waitFor();
  await page.locator(".tiles strong", { hasText: VICTIM }).first().waitFor({ state: "detached" });
  const lacking = await page.locator(".tiles li", { hasText: /^Shard/ }).getByText(`${VICTIM} is down`).count();
  await page.getByText(new RegExp(`^${lacking} of \\d+ shards lack a replica`)).waitFor();
  await checkPage("failover");
  await alarms.locator("li", { hasText: "is down, but still a member" }).waitFor();
  assert.equal(await alarms.locator("li").count(), 1, "one dead node is one alarm");
  await control("start");
  await alarms.waitFor({ state: "detached" });
  await page.getByRole("row").filter({ hasText: VICTIM }).getByText("running").waitFor();
  await page.getByText("All replicas are up.").waitFor();
  await page.locator(".tiles strong", { hasText: VICTIM }).first().waitFor();
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
