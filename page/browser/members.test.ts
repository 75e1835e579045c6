/** An administrator drains a node of four, sees why the drain waits, cancels it, is refused, and drains another. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { acts } from "./forms/contract";
import { api, checkPage, control, expectFailedRequest, openAndLogIn, page, problems } from "./harness";

const row = (node: string) => page.locator("table.members tr").filter({ has: page.getByRole("link", { name: node }) });
const moves = () => page.getByRole("list", { name: "Moves" });

async function drain(node: string): Promise<void> {
  await page.getByRole("button", { name: `Drain ${node}` }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Drain" }).click();
}

test("a drain says what it waits for", async () => {
  await openAndLogIn("#/nodes");
  await page.getByText("Replicas: 1. Nodes that may still fail: 0. No backup yet.").waitFor();
  // Nodes register their places once the cluster can change its members.
  for (const node of ["n1", "n2", "n3", "n4"]) await row(node).getByText("east, rack-7").waitFor();
  await moves().waitFor({ state: "detached" });
  await control("kill n3");
  await page.getByText(/^n3 .*is not replaced: groups? .* no majority/).waitFor();
  await drain("n4");
  await row("n4").getByText("leaving").waitFor();
  await moves().getByText("n4 is being drained").waitFor();
  await moves().getByText(/^Waiting because group 2 has no majority: start n3,/).first().waitFor();
  await checkPage("drain-waits");
});

async function leaving(): Promise<string[]> {
  return (await api<{ name: string; state: string }[]>("GET", "cluster/members")).filter(({ state }) => state === "leaving").map(({ name }) => name);
}

acts({
  name: "cancel-drain",
  open: async () => row("n4"),
  check: async () => {
    await page.getByRole("button", { name: "Drain n4", exact: true }).waitFor();
    assert.deepEqual(await leaving(), []);
  },
});

acts({
  name: "drain",
  open: async () => row("n4"),
  asks: true,
  check: async () => {
    assert.deepEqual(await leaving(), ["n4"]);
    await api("DELETE", "cluster/members/n4/drain");
  },
});

test("a refusal says why", async () => {
  await control("start n3");
  await control("4 replicas");
  await drain("n2");
  await row("n2").getByText(/could keep the 4 replicas/).waitFor();
  await checkPage("drain-refused");
  await expectFailedRequest(400, "/n2/drain");
});

test("a drained node leaves the table", async () => {
  await control("3 replicas");
  await drain("n3");
  await row("n3").waitFor({ state: "detached" });
  await page.getByRole("link", { name: "Overview" }).click();
  await page.getByText("No alarms.").waitFor();
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
