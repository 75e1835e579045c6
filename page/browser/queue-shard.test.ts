/** An administrator moves queues from their views, and is told each time what has happened. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, expectFailedRequest, logOut, openAndLogIn, page, problems } from "./harness";

const { PAGE = "" } = process.env;
const card = () => page.getByRole("region", { name: "Shard", exact: true });
const dialog = () => page.getByRole("dialog");

async function ask(destination: string | { index: number }): Promise<void> {
  await card().getByRole("button", { name: "Move to another shard" }).click();
  await dialog().getByRole("option", { name: /^Shard \d/ }).waitFor({ state: "attached" });
  await dialog().getByLabel("Destination").selectOption(destination);
}

const submit = () => dialog().getByRole("button", { name: "Move", exact: true }).click();

test("a move shows its progress, and says that it was cancelled", async () => {
  await openAndLogIn("#/queues/%2F/orders");
  await ask({ index: 2 });
  await submit();
  await card().getByText(/^[1-9]\d*%, .* copied/).waitFor();
  await checkPage("queue-moving");
  await card().getByRole("button", { name: "Stop move of orders" }).click();
  await dialog().getByRole("button", { name: "Stop move" }).click();
  await card().getByText("The move was cancelled. The queue stays in shard 1.").waitFor();
});

test("a refusal stays in the dialog, and a queue that is there already has not moved", async () => {
  await page.goto(`${PAGE}#/queues/%2F/invoices`);
  await page.getByRole("heading", { name: "invoices" }).waitFor();
  await ask("The shard of another queue");
  await dialog().getByLabel("Other queue", { exact: true }).fill("odrers");
  await submit();
  await dialog().getByText(/there is no queue 'odrers'/).waitFor();
  await expectFailedRequest(400, "/invoices/move");
  await checkPage("queue-move-dialog");
  await dialog().getByLabel("Other queue", { exact: true }).fill("orders");
  await submit();
  await card().getByText("The queue is in shard 1 already, so nothing has moved.").waitFor();
});

test("a queue arrives in a shard with room", async () => {
  await ask("A shard with room");
  await submit();
  await card().getByText("The queue has moved from shard 1 to shard 2.").waitFor();
  await card().getByText(/^In shard 2/).getByRole("link", { name: "n1" }).waitFor();
  await checkPage("queue-moved");
});

test("only an administrator is offered a move", async () => {
  await logOut();
  await openAndLogIn("#/queues/%2F/orders", undefined, "ben");
  await page.getByRole("button", { name: "Purge" }).waitFor();
  assert.equal(await card().count(), 0);
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
