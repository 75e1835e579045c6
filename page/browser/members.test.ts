/** An administrator drains a node of four, sees why the drain waits, cancels it, and lets it end. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, control, openAndLogIn, page, problems } from "./harness";

const row = (node: string) => page.locator("table.members tr").filter({ has: page.getByRole("link", { name: node }) });
const moves = () => page.getByRole("list", { name: "Moves" });

async function drain(node: string): Promise<void> {
  await page.getByRole("button", { name: `Drain ${node}` }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Drain" }).click();
}

test("a drain says what it waits for, and can be cancelled", async () => {
  await openAndLogIn("#/overview");
  await page.getByText("Replicas: 3. Nodes that may still fail: 1. No backup yet.").waitFor();
  await control("drain n4 as n3 dies");
  await row("n4").getByText("leaving").waitFor();
  await moves().getByText("n4 is being drained").waitFor();
  await moves().getByText("Waiting because n3 is down.").waitFor();
  await page.getByText("n3 is not replaced: no other node can take over its replicas.").waitFor();
  await checkPage("drain-waits");
  await page.getByRole("button", { name: "Cancel drain of n4" }).click();
  await page.getByRole("button", { name: "Drain n4" }).waitFor();
});

test("a refusal says why", async () => {
  await drain("n2");
  await row("n2").getByText(/only 2 nodes could keep the 3 replicas \(n3 is down\)/).waitFor();
  await checkPage("drain-refused");
  assert.match(problems.splice(0).join(), /^[^,]*400/);
});

test("a dead node is drained, and its alarm ends", async () => {
  await drain("n3");
  await row("n3").waitFor({ state: "detached" });
  await page.getByText("No alarms.").waitFor();
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
