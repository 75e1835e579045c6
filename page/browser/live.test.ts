/** The live view of an exchange. integration/page/test_page_live.py starts it, and publishes through another node. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, control, expectFailedRequest, openAndLogIn, page, problems } from "./harness";

const SCRIPT = "<img src=x onerror=alert(4)>";
const rows = () => page.locator(".live li");
const watching = () => page.getByText("Watching").waitFor();

async function setPattern(pattern: string): Promise<void> {
  await page.getByLabel("Routing key").fill(pattern);
  await page.keyboard.press("Enter");
}

test("messages appear as text, and opening one pauses the view", async () => {
  await openAndLogIn("#/exchanges/%2F/amq.fanout");
  await page.getByRole("link", { name: "Live" }).click();
  await watching();
  await control("publish some");
  await page.getByText("Messages: 3").waitFor();
  await rows().first().getByText("binary data: ff").waitFor();
  await rows().getByText(SCRIPT).first().click();
  await page.getByText("Paused").waitFor();
  await page.locator("dd", { hasText: SCRIPT }).waitFor();
  await checkPage("live-exchange");
  assert.equal(await page.locator("img").count(), 0);
  await page.getByRole("button", { name: "Resume" }).click();
});

test("a flood is counted, and a narrow pattern finds the one message in it", async () => {
  await page.reload();
  await watching();
  await control("flood");
  await page.getByText("Messages: 5,001").waitFor();
  await page.getByText(/^Not shown: /).first().waitFor();
  assert.ok(await rows().count() <= 200);
  await setPattern("*.needle");
  await page.getByText("Messages: 0").waitFor();
  await control("flood");
  await rows().getByText("hay.needle").waitFor();
  assert.equal(await rows().count(), 1);
});

test("a pattern that the node refuses says why", async () => {
  await setPattern("a.".repeat(20));
  await page.getByRole("alert").getByText("16 words").waitFor();
  await expectFailedRequest(400, "/tap");
  await setPattern("#");
  await watching();
});

test("a dead node is named here and in the alarm, and its return marks a gap", async () => {
  await control("kill");
  await page.getByText("No answer from n3.").waitFor();
  await page.locator(".banner summary").getByText(/n3 is (unreachable|down)/).click();
  await page.getByText("Queues keep working").waitFor();
  await checkPage("live-dead-node");
  await control("start");
  await rows().getByText("nobody watched at n3").waitFor();
  await page.locator(".banner").waitFor({ state: "detached" });
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
