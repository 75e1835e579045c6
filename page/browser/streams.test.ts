/** Streams, replay, order by key and fairness. integration/page/test_page_streams.py starts it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, openAndLogIn, openTab, page, problems, setPreference } from "./harness";

const { PAGE = "", ODD = "" } = process.env;
const dialog = () => page.getByRole("dialog");
const button = (name: string) => page.getByRole("button", { name, exact: true });
const submit = (name: string) => dialog().getByRole("button", { name }).click();
const row = (name: string) => page.getByRole("row").filter({ hasText: name });
const firstMessage = (offset: number) => page.locator(".messages li:first-child .offset").getByText(String(offset), { exact: true });

test("the overview counts streams apart, and a stream is declared", async () => {
  await openAndLogIn("#/");
  await page.getByText("In streams").waitFor();
  await checkPage("stream-totals");
  await page.getByRole("link", { name: "1,200" }).click();
  await row("events").getByText("1,200 stored").waitFor();
  assert.equal(await row("orders").count(), 0);
  await page.getByText("New queue").click();
  await page.getByLabel("Name", { exact: true }).fill("clicks");
  await page.getByLabel("Type", { exact: true }).selectOption("stream");
  await page.getByLabel("x-max-age").fill("10M");
  await page.getByText("= 10 months").waitFor();
  await checkPage("stream-new");
  await page.getByLabel("x-max-age").fill("7d");
  await button("Add queue").click();
  await page.getByText("has its offset stored here").waitFor();
  await row("max-age").getByText("= 7 days").waitFor();
  await checkPage("stream-settings");
});

test("a truncation says what it deletes, and a reader then shows what it missed", async () => {
  await page.goto(`${PAGE}#/queues/%2F/events`);
  await button("Truncate stream").click();
  await dialog().getByRole("spinbutton").fill("9999");
  await dialog().getByText("its next offset is 1,200").waitFor();
  assert.ok(await dialog().getByRole("button", { name: "Truncate stream" }).isDisabled());
  await dialog().getByRole("spinbutton").fill("100");
  await dialog().getByText("Messages to be lost: 100.").waitFor();
  await page.evaluate("scrollTo(0, 0)");
  await checkPage("stream-truncate");
  await submit("Truncate stream");
  await row("audit").getByText("missed 60").waitFor();
  await checkPage("stream");
});

test("only the offset of a detached reader can be set and deleted", async () => {
  await row("billing").getByText("1 on standby").waitFor();
  await page.getByText("On standby for another reader of its name.").waitFor();
  assert.equal(await row("billing").getByRole("button").count(), 0);
  await row(ODD).getByRole("button", { name: "Delete offset" }).click();
  await submit("Delete offset");
  await row(ODD).waitFor({ state: "detached" });
  await row("audit").getByRole("button", { name: "Set offset" }).click();
  await dialog().getByRole("spinbutton").fill("1194");
  await submit("Set offset");
  await row("audit").getByRole("link", { name: "1,194" }).click();
});

test("a stream is read from an offset or a time", async () => {
  await firstMessage(1194).waitFor();
  assert.equal(await page.getByRole("checkbox").count(), 0);
  await checkPage("stream-messages");
  await button("Newest").click();
  await firstMessage(1150).waitFor();
  await page.getByLabel("Since").fill("2999-01-01T10:00");
  await page.getByText("No messages found.").waitFor();
  await button("Oldest").click();
  await firstMessage(100).waitFor();
  assert.equal(await page.getByLabel("Since").inputValue(), "");
});

test("retained messages are browsed, counted and replayed", async () => {
  await page.goto(`${PAGE}#/queues/%2F/orders`);
  await page.getByRole("link", { name: "Browse them" }).click();
  await page.locator("summary", { hasText: /order 29.*acknowledged/ }).waitFor();
  await openTab("Overview");
  await button("Replay messages").click();
  await button("Last 15 min").click();
  await dialog().getByText("Messages to be delivered again: 30.").waitFor();
  await checkPage("replay-dialog");
  await submit("Replay messages");
  await page.getByText("User guest started a replay").waitFor();
  await checkPage("replay");
  await button("Stop replay").click();
  await submit("Stop replay");
  await page.getByText("stopped", { exact: true }).waitFor();
  await button("Delete retained messages").click();
  await checkPage("retained-drop");
  await submit("Delete retained messages");
  await page.getByText("None at present.").waitFor();
});

test("a stuck key shows what waits for it, and leads to its message", async () => {
  await page.goto(`${PAGE}#/queues/%2F/payments`);
  await row("anna").locator("[data-label=Waiting]", { hasText: "3" }).waitFor();
  await row("ben").getByText(/next attempt in/).waitFor();
  await checkPage("keys");
  await row("anna").getByRole("link", { name: "unacked at cashier" }).click();
  await page.locator(".messages li:only-child", { hasText: "payment 1" }).waitFor();
  await button("Show all messages").click();
  await page.locator(".messages li", { hasText: "payment 2" }).waitFor();
});

test("a fair queue shows each key's backlog, and what holds it back", async () => {
  await page.goto(`${PAGE}#/queues/%2F/imports`);
  await page.getByText("held back by x-key-max-unacked").waitFor();
  await row("anna").locator("[data-label=Waiting]", { hasText: "600" }).waitFor();
  await page.getByText(/Evicted before their window ended: [1-9]/).waitFor();
  await checkPage("backlogs");
  await page.getByLabel("Exact key").fill("ben");
  await row("anna").waitFor({ state: "detached" });
  await row("ben").getByText("the key's limit of unacked messages").waitFor();
});

test("a sample finds whose messages wait, by a header that it offers", async () => {
  const card = page.getByRole("region", { name: "Whose messages wait?" });
  await button("Take a sample").click();
  await card.getByRole("row", { name: /imports 100%/ }).waitFor();
  await button("header:user").click();
  await card.getByRole("row", { name: /anna 99.5% 600/ }).waitFor();
  await card.getByText("Sampled 603 of 603 ready messages").waitFor();
  await checkPage("sample");
});

test("a policy for streams offers their keys", async () => {
  await page.goto(`${PAGE}#/admin/policies/%2F/week`);
  assert.equal(await page.getByLabel("max-age").inputValue(), "7D");
  assert.equal(await page.getByLabel("order-by").count(), 0);
  await checkPage("stream-policy");
});

test("a stream's page is in Korean too", async () => {
  await page.goto(`${PAGE}#/queues/%2F/events`);
  await setPreference("Language", "ko");
  await row("billing").getByText("연결됨").waitFor();
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
