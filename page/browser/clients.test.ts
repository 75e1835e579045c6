/** Clients of each protocol are listed, opened and closed. integration/page/test_page_removals.py connects them, and checks what they are told. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { acts } from "./forms/contract";
import { api, checkPage, control, page, problems, visit } from "./harness";
import { dialog, outcome } from "./queue-steps";

const { REASON = "" } = process.env;
const agree = () => dialog().locator("button.danger").click();
const retain = (topic: string, payload: string) => api("POST", "mqtt/publish/%2F", { topic, payload, qos: 1, retain: true });
const retainedTopics = async () => (await api("GET", "mqtt/retained/%2F")).items.map(({ topic }: { topic: string }) => topic);
const clientIds = async () => (await api("GET", "mqtt/sessions/%2F")).items.map(({ client_id: id }: { client_id: string }) => id);

test("connections of one name show their addresses, and sort by the names that are shown", async () => {
  await visit("#/connections?name=worker");
  await page.locator("thead").getByRole("button", { name: "Connection" }).click();
  await page.locator("tbody tr:first-child", { hasText: "worker-a" }).waitFor();
  assert.deepEqual(await page.locator("tbody th").allTextContents(), ["worker-a", "worker-b", "worker-b", "worker-c"]);
  assert.equal(new Set(await page.getByRole("cell", { name: /^127\.0\.0\.1:\d+$/ }).allTextContents()).size, 4);
  await page.locator("thead").getByRole("button", { name: "Connection" }).click();
  await page.locator("tbody tr:first-child", { hasText: "worker-c" }).waitFor();
});

acts({
  name: "close-connections",
  async open() {
    await visit("#/connections?name=worker-b");
    await page.getByLabel("Select all").check();
    await page.getByRole("button", { name: "Close", exact: true }).click();
    await dialog().getByText("Close 2 connections?").waitFor();
    for (const line of await dialog().getByRole("listitem").allTextContents()) {
      assert.match(line, /^“worker-b”, 127\.0\.0\.1:\d+ -> \S+: AMQP 0-9-1, user “guest”, virtual host “\/”$/);
    }
    await checkPage("close-connections");
  },
  fill: (form) => form.getByLabel("Reason").fill(REASON),
  async meanwhile() {
    await control("connect");
    await page.getByText(/^3 of \d+$/).waitFor();
  },
  async check() {
    await outcome().getByText("Connections closed: 2 of 2.").waitFor();
    await control("closed AMQP 0-9-1");
    await page.getByText(/^1 of \d+$/).waitFor();
  },
});

for (const protocol of ["AMQP 1-0", "STOMP", "stream"]) {
  test(`a connection of ${protocol} is listed, opened, and closed with a reason`, async () => {
    await visit("#/connections");
    await page.getByRole("row", { name: protocol }).getByRole("rowheader").getByRole("link").click();
    await page.getByRole("definition").filter({ hasText: new RegExp(`^${protocol}`) }).first().waitFor();
    await page.getByRole("region", { name: "Consumers" }).getByRole("link", { name: protocol === "stream" ? "events" : "jobs" }).waitFor();
    await page.getByRole("button", { name: "Close connection" }).click();
    await dialog().getByRole("listitem").filter({ hasText: protocol }).waitFor();
    await dialog().getByLabel("Reason").fill(REASON);
    await agree();
    await outcome().getByText("Connections closed: 1 of 1.").waitFor();
    await control(`closed ${protocol}`);
    await page.getByRole("link", { name: "worker-a" }).waitFor();
    await page.getByRole("row", { name: protocol }).waitFor({ state: "detached" });
  });
}

acts({
  name: "delete-retained",
  async open() {
    await retain("lamp", "on");
    await visit("#/mqtt/topics?topic=lamp");
  },
  asks: true,
  meanwhile: () => retain("pump", "off"),
  check: async () => assert.deepEqual(await retainedTopics(), ["pump"]),
});

test("a retained message that replaces the named one is asked for again", async () => {
  await visit("#/mqtt/topics?topic=pump");
  await page.getByRole("button", { name: "Delete retained message" }).click();
  await dialog().getByText("off", { exact: true }).waitFor();
  await retain("pump", "running");
  await agree();
  await dialog().getByText("running", { exact: true }).waitFor();
  await checkPage("retained-again");
  await dialog().getByRole("button", { name: "Cancel" }).click();
  assert.deepEqual(await retainedTopics(), ["pump"]);
});

acts({
  name: "delete-session",
  open: () => visit("#/mqtt/sessions?client=door-1"),
  asks: true,
  check: async () => assert.deepEqual(await clientIds(), ["door-2"]),
});

test("a session that has got more messages is asked for again", async () => {
  await visit("#/mqtt/sessions?client=door-2");
  await page.getByRole("button", { name: "Delete session" }).click();
  await dialog().getByText(/“door-2” \(user “guest”, .*disconnected.*\).*Messages to be lost: 0\./).waitFor();
  await api("POST", "mqtt/publish/%2F", { topic: "doors/ring", payload: "ding", qos: 1 });
  await agree();
  await dialog().getByText(/Nothing was done yet.*Messages to be lost: 1\./).waitFor();
  await dialog().getByRole("button", { name: "Cancel" }).click();
  assert.deepEqual(await clientIds(), ["door-2"]);
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
