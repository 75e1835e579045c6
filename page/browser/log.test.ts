/** The logs of the nodes can be read in the page. integration/page/test_page_log.py starts it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, checkPage, openAndLogIn, page, problems, visit } from "./harness";

/** A name that somebody has given a virtual host. */
const SCRIPT = "<img src=x onerror=alert(3)>";
const { PAGE = "" } = process.env;
const lines = () => page.locator(".log li");

async function addVhost(name: string): Promise<void> {
  const headers = { authorization: `Basic ${btoa("guest:guest")}` };
  assert.equal((await fetch(`${PAGE}api/vhosts/${encodeURIComponent(name)}`, { method: "PUT", headers })).status, 201);
}

test("the log of all nodes is read in one place, and new lines appear by themselves", async () => {
  await openAndLogIn("#/overview");
  await page.getByRole("link", { name: "Cluster", exact: true }).click();
  await page.getByRole("link", { name: "Log", exact: true }).click();
  for (const node of ["n1", "n2", "n3"]) await lines().filter({ hasText: `node ${node} of cluster` }).waitFor();
  await addVhost(SCRIPT);
  await lines().filter({ hasText: `vhost '${SCRIPT}': added` }).waitFor();
  // Newest first. Another node may have written an even newer line.
  const texts = await lines().allTextContents();
  assert.ok(texts.findIndex((text) => text.includes(SCRIPT)) < texts.findIndex((text) => text.includes("of cluster")));
  await checkPage("log");
});

test("lines are found by their text, level, area and node", async () => {
  await page.getByRole("searchbox").fill("of cluster");
  await page.getByLabel("Node").selectOption("n2");
  await page.getByLabel("Area").selectOption("node");
  await lines().filter({ hasText: "node n2 of cluster" }).waitFor();
  await lines().nth(1).waitFor({ state: "detached" });
  assert.equal(await lines().count(), 1);
  await page.getByLabel("Level").selectOption("Errors");
  await page.getByText("No lines found.").waitFor();
});

test("log levels are shown, can be changed, and follow a change from elsewhere", async () => {
  await visit("#/log?text=of+cluster");
  await page.getByRole("button", { name: "Log levels" }).click();
  const form = page.getByRole("form", { name: "Log levels" });
  await form.locator("[name=logins]").selectOption("debug");
  await form.getByRole("button", { name: "Save" }).click();
  await form.getByText("Saved.").waitFor();
  assert.deepEqual((await api("GET", "global-parameters/log_levels")).value, { logins: "debug" });
  await api("PUT", "global-parameters/log_levels", { value: { tls: "error" } });
  await form.locator("[name=tls] :checked", { hasText: "error" }).waitFor({ state: "attached" });
  assert.equal(await form.locator("[name=logins]").inputValue(), "");
  await checkPage("log-levels");
});

test("the audit log finds a part of a user's name, another letter case, and the broker", async () => {
  const authors = page.locator("ol.audit summary strong");
  await visit("#/audit");
  await api("PUT", "queues/%2F/brief", { durable: true, arguments: { "x-expires": 100 } });
  await authors.filter({ hasText: "(broker)" }).first().waitFor();
  for (const [box, text, author] of [["User", "UES", "guest"], ["User", "(broker)", "(broker)"], ["Search the changes", "(Broker)", "(broker)"]] as const) {
    await visit("#/audit");
    await page.getByRole("searchbox", { name: box }).fill(text);
    await page.getByText(/^As of /).waitFor();
    await authors.filter({ hasNotText: author }).first().waitFor({ state: "detached" });
    await authors.filter({ hasText: author }).first().waitFor();
  }
  await checkPage("audit-search");
});

test("a name in the log is only a text", async () => {
  await visit("#/log?text=onerror");
  await lines().filter({ hasText: SCRIPT }).first().waitFor();
  assert.equal(await page.locator("img").count(), 0);
  assert.deepEqual(problems, []);
});
