/** The node that serves the page stands still, and goes on. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, control, openAndLogIn, page, problems } from "./harness";

const notice = () => page.locator(".page-status .stale");

test("the page says within seconds that it is stale", async () => {
  const streaming = page.waitForResponse(/api\/watch.*scrub/);
  await openAndLogIn("#/nodes/n1");
  await streaming;
  await page.getByRole("button", { name: "Scrub now" }).waitFor();
  await control("pause");
  await notice().getByText(/^Last updated .* The node has not answered yet\.$/).waitFor();
  await page.getByRole("region", { name: "Disk" }).getByText(/^Last updated/).waitFor();
});

test("a change that gets no answer may have been applied, and a look says no such thing", async () => {
  await page.getByRole("button", { name: "Scrub now" }).click();
  await page.getByRole("alert").getByText("The change may have been applied").waitFor();
  await notice().getByText(/The node has not answered in time\.$/).waitFor();
  assert.equal(await page.getByText("may have been applied").count(), 1);
  await checkPage("hanging");
});

test("the notice goes when the node answers again", async () => {
  await control("resume");
  await notice().waitFor({ state: "detached" });
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
