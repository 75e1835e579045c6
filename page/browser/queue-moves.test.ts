/** An administrator sees why no queue moves, watches two that do, and stops one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { acts } from "./forms/contract";
import { checkPage, control, openAndLogIn, page, problems } from "./harness";

const move = (queue: string) => page.getByRole("list", { name: "Moves" }).getByRole("listitem").filter({ hasText: queue });

test("a cluster at rest says why", async () => {
  await openAndLogIn("#/nodes");
  await page.getByText(/move_queues/).waitFor();
  await checkPage("no-moves");
});

test("a move shows its progress and what it waits for", async () => {
  await control("kill n3");
  await control("move invoices");
  await move("invoices").getByText(/^Waiting because .* n3/).waitFor();
  await control("move orders");
  await move("orders").getByText(/^[1-9]\d*%, .* copied/).waitFor();
  await checkPage("queue-moves");
});

acts({
  name: "stop-move",
  open: async () => move("invoices"),
  asks: true,
  check: async () => {
    await move("invoices").waitFor({ state: "detached" });
    await move("orders").waitFor();
  },
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
