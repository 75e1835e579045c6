/** People who may do little. integration/test_page_queues.py starts it, with a queue "tea" that anna may not see yet. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { problems, openAndLogIn, page, control, logOut } from "./harness";

const FORBIDDEN = "You do not have permission to do this.";

test("who may enter no virtual host is told so, and sees a queue as soon as it is allowed", async () => {
  const isFollowed = page.waitForRequest((request) => /api\/news.*tea/.test(request.url()));
  await openAndLogIn("#/queues/%2F/tea", undefined, "anna");
  await page.getByText("You have no access to any virtual host.").waitFor();
  await page.getByText(FORBIDDEN).waitFor();
  // The page does not ask again and again: the node tells it.
  await isFollowed;
  await control("let anna in");
  await page.getByRole("heading", { name: "Messages", exact: true }).waitFor();
});

test("what the permissions do not allow is refused in one sentence", async () => {
  await page.getByRole("region", { name: "Messages", exact: true }).getByText(FORBIDDEN).waitFor();
  const danger = page.getByRole("region", { name: "Danger zone" });
  await danger.getByRole("button", { name: "Delete queue" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete queue" }).click();
  await danger.getByText(FORBIDDEN).waitFor();
});

test("a drawing of one virtual host never stands under the name of another one", async () => {
  await page.goto(page.url().replace(/#.*/, "#/exchanges/%2F"));
  await page.getByText("No bindings in this virtual host.").waitFor();
  await page.goto(page.url().replace(/#.*/, "#/exchanges/closed"));
  await page.getByText(FORBIDDEN, { exact: true }).waitFor();
  assert.equal(await page.getByText("No bindings in this virtual host.").count(), 0);
});

test("the log and the administration say which tag they need", async () => {
  await page.goto(page.url().replace(/#.*/, "#/log"));
  await page.getByText("This requires the monitoring or administrator tag.").waitFor();
  await page.getByRole("link", { name: "Admin" }).click();
  await page.getByText("This requires the administrator tag").waitFor();
});

test("a policymaker sees the policies, and nothing else of the administration", async () => {
  await logOut();
  await openAndLogIn("#/admin/users", undefined, "paul");
  await page.getByRole("heading", { name: "Policies" }).waitFor();
  assert.deepEqual(await page.getByRole("navigation", { name: "Administration" }).getByRole("link").allTextContents(), ["Policies"]);
});

test("the console has no errors but the 401s", () => {
  assert.deepEqual(problems.filter((each) => !each.includes("status of 401")), []);
});
