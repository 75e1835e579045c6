/** The MQTT page. integration/page/test_page_mqtt.py starts it, with a client whose id, filter and topic are a script. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, control, openAndLogIn, page, problems } from "./harness";

const SCRIPT = "<img src=x onerror=alert(3)>";

async function confirm(name: string): Promise<void> {
  await page.getByRole("button", { name }).click();
  await page.getByRole("dialog").getByRole("button", { name }).click();
}

test("the tree leads to a retained message, which can be replaced and deleted", async () => {
  await openAndLogIn("");
  await page.getByRole("link", { name: "MQTT", exact: true }).click();
  assert.equal(await page.locator(".brand").innerText(), "Warren");
  await page.getByRole("button", { name: "Topics below home/", exact: true }).click();
  await page.getByRole("link", { name: SCRIPT }).click();
  await page.locator("pre", { hasText: SCRIPT }).waitFor();
  await page.locator("dd", { hasText: SCRIPT }).waitFor();
  await checkPage("mqtt-topics");
  await page.getByLabel("Payload").fill("replaced");
  await page.getByLabel("Retain", { exact: true }).check();
  await page.getByRole("button", { name: "Publish" }).click();
  await page.locator("pre", { hasText: "replaced" }).waitFor();
  await confirm("Delete retained message");
  await page.getByRole("link", { name: SCRIPT }).waitFor({ state: "detached" });
});

test("the live view shows a topic, and a session's backlog follows by itself", async () => {
  await page.getByRole("link", { name: "Live" }).click();
  await page.getByText("Watching").waitFor();
  await control("ring");
  await page.locator(".live summary", { hasText: "doors/ring" }).getByText("QoS 1").waitFor();
  await checkPage("mqtt-live");
  await page.getByRole("link", { name: "Sessions" }).click();
  await page.getByRole("row", { name: "door-1 1 0" }).waitFor();
  await page.getByRole("cell", { name: /^127\.0\.0\.1:\d+$/ }).waitFor();
  await control("ring");
  await page.getByRole("row", { name: "door-1 2 0" }).waitFor();
  await page.getByRole("link", { name: "Queues" }).click();
  await page.getByRole("rowheader", { name: /door-1qos1 .*MQTT/ }).waitFor();
  await page.getByRole("button", { name: "Not MQTT" }).click();
  await page.getByText("No queues found.").waitFor();
});

test("a connection leads to its session, which shows its subscriptions and can be deleted", async () => {
  await page.getByRole("link", { name: "Connections" }).click();
  await page.getByRole("row", { name: "MQTT 5-0" }).getByRole("link", { name: SCRIPT }).click();
  await page.getByRole("definition").getByRole("link", { name: SCRIPT }).click();
  await page.getByRole("rowheader", { name: `home/${SCRIPT}` }).waitFor();
  await checkPage("mqtt-session");
  assert.equal(await page.locator("img").count(), 0);
  await confirm("Delete session");
  await page.getByRole("link", { name: "door-1" }).waitFor();
  await page.getByRole("searchbox").fill("door-2");
  await page.getByRole("link", { name: "door-1" }).waitFor({ state: "detached" });
  await page.getByRole("row", { name: /door-2 2 0 .*disconnected/ }).waitFor();
  await checkPage("mqtt-sessions");
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
