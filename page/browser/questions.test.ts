/** Three questions of an operator, each answered from the overview. integration/page/shop.py causes the incidents. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, expectFailedRequest, logOut, openAndLogIn, page, problems, setPreference } from "./harness";

const { PAGE = "" } = process.env;
const card = (name: string) => page.getByRole("region", { name });

/** Open the overview, look for an answer, and return the clicks that the browser has seen meanwhile. */
async function clicksFor(answer: () => Promise<void>): Promise<number> {
  await page.goto(`${PAGE}#/overview`);
  await page.getByRole("heading", { name: "Overview" }).waitFor();
  // Enter in a form makes a click on its button, which has no `detail`.
  await page.evaluate("window.clicks = 0; document.onclick = ({ detail }) => { window.clicks += Math.sign(detail); }");
  await answer();
  return page.evaluate<number>("window.clicks");
}

async function find(id: string): Promise<void> {
  await page.getByLabel("Find a message").click();
  await page.keyboard.press("Control+A");
  await page.keyboard.type(`${id}\n`);
  await page.getByRole("heading", { name: `Trace of ${id}` }).waitFor();
}

test("message X never arrived: where is it?", async () => {
  await openAndLogIn("#/overview");
  await card("Recent losses").getByRole("link", { name: "review-17" }).waitFor();
  assert.equal(await clicksFor(async () => {
    await find("review-17");
    await card("Timeline").getByRole("listitem").filter({ hasText: /reviews.*expired/ }).waitFor();
  }), 1);
});

test("a dead letter is found where it waits, with its timeline, and shows why it died", async () => {
  assert.equal(await clicksFor(async () => {
    await find("orders-4700");
    await card("Timeline").getByText(/published/).waitFor();
    await card("Timeline").getByText(/rejected/).first().waitFor();
    await card("Where it is now").getByText("The message is ready at position 1.").waitFor();
    await checkPage("trace");
    await card("Where it is now").getByRole("link", { name: "Open" }).click();
    await page.locator(".messages summary", { hasText: /orders-4700.*rejected in orders/ }).waitFor();
    assert.equal(await page.locator(".messages summary").count(), 1);
  }), 2);
});

test("an id that nobody knows is not recorded, which is not the same as lost", async () => {
  await find("<img src=x onerror=alert(5)>");
  await page.locator(".verdict").getByText("Not recorded", { exact: true }).waitFor();
  await card("What is not recorded").getByRole("listitem").first().waitFor();
});

test("who deleted this queue?", async () => {
  assert.equal(await clicksFor(async () => {
    await card("Recent changes").getByRole("link", { name: "Audit log" }).click();
    await page.getByRole("heading", { name: "Audit log" }).waitFor();
    await page.keyboard.type("/coupons");
    await page.waitForURL(/text=coupons/);
    const deletion = page.locator(".audit li", { hasText: /anna.*'coupons'.*deleted/ });
    await deletion.locator("summary").click();
    await deletion.getByText("deploy").waitFor();
    await deletion.getByText(/x-max-length.*500/).waitFor();
  }), 2);
  await checkPage("audit");
});

test("the address of a deleted queue says who deleted it", async () => {
  await page.goto(`${PAGE}#/queues/%2F/coupons`);
  await card("Recent changes").getByRole("listitem").filter({ hasText: /anna.*deleted/ }).waitFor();
  await expectFailedRequest(404, "/coupons");
});

test("a tracing rule is added and ended, and a firehose is turned on", async () => {
  await page.goto(`${PAGE}#/trace`);
  const rules = card("Tracing rules");
  await rules.getByLabel("Name").fill("paid");
  await rules.getByLabel("Exchange").fill("shop");
  await rules.getByLabel("Routing key").fill("order.paid");
  await page.keyboard.press("Enter");
  await rules.getByText(/Exchange: shop\. Key: order\.paid\. Added by guest, ends in/).waitFor();
  await card("Recent losses").getByRole("link", { name: "review-17" }).waitFor();
  await checkPage("tracing");
  await rules.getByRole("button", { name: "End rule paid" }).click();
  await rules.getByRole("listitem").waitFor({ state: "detached" });
  await page.goto(`${PAGE}#/admin/vhosts/staging`);
  await card("Firehose").getByRole("button", { name: "Turn on" }).click();
  await card("Firehose").getByRole("button", { name: "Turn off" }).waitFor();
});

test("which consumer is stuck, and how long do messages wait?", async () => {
  assert.equal(await clicksFor(async () => {
    const stuck = card("Stuck consumers").getByRole("listitem");
    await stuck.filter({ hasText: /warehouse.*orders, no ack for/ }).waitFor();
    assert.equal(await stuck.count(), 1);
    await card("Latency").getByRole("listitem").filter({ hasText: /^dead-letters.*oldest has waited/ }).waitFor();
    await checkPage("attention");
    await stuck.getByRole("link", { name: "orders" }).click();
    await page.locator(".numbers div", { hasText: /Oldest message\d+ (s|min)/ }).waitFor();
    await card("Latency").getByRole("row", { name: /In the queue .*\d m?s/ }).waitFor();
    await card("Latency").getByText(/The oldest ready message has waited \d+ (s|min)/).waitFor();
    await card("Consumers").getByText("stuck", { exact: true }).waitFor();
  }), 1);
  await card("In and out").getByRole("row", { name: "rejected 2 dead-lettered 2" }).waitFor();
  await checkPage("queue-books");
  await page.goto(`${PAGE}#/consumers`);
  await page.locator("tbody tr:first-child", { hasText: /warehouse.*stuck/ }).waitFor();
  await checkPage("consumers");
  await page.getByRole("searchbox").fill("invoices");
  await page.getByText(/^1 of \d+$/).waitFor();
  await page.getByRole("link", { name: "billing" }).waitFor();
});

test("what needs attention fits in Korean, too", async () => {
  await page.goto(`${PAGE}#/overview`);
  await setPreference("Language", "ko");
  await card("최근 손실").waitFor();
  await checkPage("attention-korean");
  await setPreference("언어", "en");
});

test("a user with few rights is told only what is theirs, and is promised no more", async () => {
  await logOut();
  await openAndLogIn("#/overview", undefined, "ben");
  await page.getByText("None of your consumers is stuck.").waitFor();
  await card("Recent losses").getByRole("link", { name: "reviews" }).waitFor();
  for (const hidden of ["review-17", "Recent changes", "No alarms."]) assert.equal(await page.getByText(hidden).count(), 0, hidden);
  await find("review-17");
  await page.locator(".verdict").getByText("Not recorded", { exact: true }).waitFor();
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
