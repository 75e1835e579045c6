/** An administrator drains the node that serves the page. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, control, openAndLogIn, page } from "./harness";

// Requests fail once the node has left, so this scenario does not end with a look at the console.
test("the page says that its node has left, and reports no outage", async () => {
  const shown = new Set<string>();
  await page.exposeFunction("noteShown", (text: string) => shown.add(text));
  await openAndLogIn("#/nodes");
  await page.getByRole("button", { name: "Drain n1" }).click();
  await page.evaluate("new MutationObserver(() => noteShown(document.body.innerText)).observe(document.body, { subtree: true, childList: true, characterData: true })");
  await page.getByRole("dialog").getByRole("button", { name: "Drain" }).click();
  await page.getByRole("heading", { name: "This node has left the cluster" }).waitFor({ timeout: 120_000 });
  await control("await its end");
  await page.waitForEvent("requestfailed", (request) => request.url().includes("api/overview"));
  await checkPage("has-left");
  assert.equal(await page.getByRole("main").innerText(), "This node has left the cluster\n\nOpen the page of another node.");
  assert.deepEqual([...shown].filter((text) => /recover|unreachable|no majority/.test(text)), []);
});
