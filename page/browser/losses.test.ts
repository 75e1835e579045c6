/** What nobody misses is no warning, and can still be found. A real loss is a warning. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, control, openAndLogIn, page, problems } from "./harness";

const { PAGE = "" } = process.env;
const card = (name: string) => page.getByRole("region", { name });

test("a broadcast that nobody hears and a duplicate are no losses", async () => {
  await openAndLogIn("#/trace");
  await card("Dropped without loss").getByRole("link", { name: "twice" }).waitFor();
  await card("Recent losses").getByText("The nodes remember no loss").waitFor();
  await checkPage("harmless-drops");
  await card("Dropped without loss").getByRole("link", { name: "heartbeat" }).click();
  await page.locator(".verdict").getByText("Dropped", { exact: true }).waitFor();
  await page.goto(`${PAGE}#/overview`);
  await page.getByText("No recent losses.").waitFor({ timeout: 90_000 }); // once the rate of the drops is 0
});

test("a persistent message without a queue is one", async () => {
  await control("lose");
  await card("Recent losses").getByRole("link", { name: "order-17" }).waitFor();
  assert.equal(await card("Recent losses").getByText("heartbeat").count(), 0);
  await checkPage("real-loss");
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
