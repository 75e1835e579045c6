/** Publishing, browsing and message operations. integration/page/test_page.py starts both. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { checkPage, openAndLogIn, openTab, page, problems, ready } from "./harness";

/** A browser leaves out such a part of an address, unless somebody thinks of it. */
const QUEUE = "..";
const BYTES = Buffer.from([0, 255, 60, 98, 62, 10]);

const button = (name: string) => page.getByRole("button", { name, exact: true });
const waitForStatus = (text: string) => page.locator(".outcome").getByText(text).waitFor();
const line = (text: string | RegExp) => page.locator("summary", { hasText: text });

async function publish(text: string): Promise<void> {
  await page.getByLabel("Payload", { exact: true }).fill(text);
  await button("Publish").click();
  await line(text).waitFor();
}

test("a queue may be named like a dot segment", async () => {
  await openAndLogIn("#/queues");
  await page.getByText("New queue").click();
  await page.getByLabel("Name", { exact: true }).fill(QUEUE);
  await button("Add queue").click();
  await page.getByRole("heading", { name: QUEUE }).waitFor();
  await openTab("Messages");
  await page.getByText("Publish a message").click();
  await publish("one pot");
  await page.reload();
  await line("one pot").waitFor();
});

test("a file is published with headers, and comes back as it was", async () => {
  await page.getByText("Publish a message").click();
  await page.getByLabel("Or send a file:").setInputFiles({ name: "b", mimeType: "", buffer: BYTES });
  await page.getByText("Exchange, headers and properties").click();
  await page.locator("form.publish").getByLabel("Headers, one per line").fill("customer=anna");
  await page.getByLabel("content_type").fill("application/x-cup");
  await checkPage("publish");
  await button("Publish").click();
  await line("binary data").click();
  await page.getByText("application/x-cup").waitFor();
  const saving = page.waitForEvent("download");
  await page.locator("li", { has: line("binary data") }).getByRole("button", { name: "Download" }).click();
  assert.deepEqual(await readFile(await (await saving).path()), BYTES);
});

test("a delayed message is rescheduled, and then delivered at once", async () => {
  await page.locator("form.publish").getByLabel("Headers, one per line").fill("x-delay=3600000");
  await publish("call Ben");
  await page.getByLabel("State").selectOption("delayed");
  await line("due in 59 min").waitFor();
  await page.getByLabel("Select all that match").check();
  await page.getByText("Selected: 1").waitFor();
  await page.getByLabel("Deliver at", { exact: true }).fill("2100-01-01T12:00");
  await checkPage("delayed");
  await button("Reschedule").click();
  await line(/due in [\d,]{5,} days/).waitFor();
  await page.getByLabel("Select message call Ben").check();
  await button("Deliver now").click();
  await page.getByText("No messages found.").waitFor();
  await page.getByLabel("State").selectOption("ready");
  await line("call Ben").waitFor();
});

test("all messages that match a search are moved, and no others", async () => {
  await page.locator("form.publish").getByLabel("Headers, one per line").fill("customer=anna");
  for (const text of ["first", "second"]) await publish(text);
  await page.getByLabel("Header: customer=anna").fill("customer=anna");
  await line("one pot").waitFor({ state: "detached" });
  await page.getByLabel("Select all that match").check();
  await page.getByText("Selected: 3").waitFor();
  await page.getByLabel("Target queue", { exact: true }).fill("other");
  await button("Move").click();
  await waitForStatus("Messages moved: 3.");
  await page.getByLabel("Header: customer=anna").fill("");
  await line("one pot").waitFor();
  assert.equal(await page.locator(".messages li").count(), 2);
});

test("all messages are deleted after a confirmation with their number", async () => {
  await page.getByLabel("Select all that match").check();
  await page.getByText("Selected: 2").waitFor();
  await button("Delete messages").click();
  const question = page.getByRole("dialog");
  assert.match(await question.locator("p").innerText(), /Messages to be lost: 2\.$/);
  await question.getByRole("button", { name: "Delete messages" }).click();
  await page.getByText("No messages found.").waitFor();
});

test("a dead letter is redriven with one click", async () => {
  await page.goto(`${process.env["PAGE"]}#/queues/%2F/dead-letters/messages`);
  await line("lost cup").waitFor();
  await page.getByRole("checkbox", { name: "Select message lost cup" }).check();
  await button("Redrive to source queue").click();
  await waitForStatus("Messages redriven: 1.");
  await page.goto(`${process.env["PAGE"]}#/queues/%2F/work/messages`);
  await ready().getByText("1").waitFor();
  await button("Refresh").click();
  await line("lost cup").waitFor();
});

test("control characters are shown as escapes, and a body of them as hex", async () => {
  await page.getByText("Publish a message").click();
  for (const [body, shown] of [["\x1b[1mbold cups and pots", "\\x1b[1mbold cups"], ["\0".repeat(40), "binary data: 00 00"]] as const) {
    await page.getByLabel("Or send a file:").setInputFiles({ name: "b", mimeType: "", buffer: Buffer.from(body) });
    await button("Publish").click();
    await line(shown).click();
  }
  await checkPage("control-characters");
});

test("a URL without a tab opens the messages if it has their filters, and stays there", async () => {
  await page.goto(`${process.env["PAGE"]}#/queues/%2F/work?text=saucer`);
  await page.getByText("No messages found.").waitFor();
  await page.getByLabel("Search payloads").fill("");
  await line("lost cup").waitFor();
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
