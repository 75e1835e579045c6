/** The connections of a client of the stream protocol. integration/stream/test_ports.py starts it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, openAndLogIn, page, problems } from "./harness";

test("a connection shows its publishers and its subscriptions", async () => {
  await openAndLogIn(`#/connections/${encodeURIComponent(process.env.PUBLISHER!)}`);
  const publisher = page.getByRole("region", { name: "Publishers" }).getByRole("row", { name: "shown.live" });
  await publisher.getByRole("cell", { name: "writer" }).waitFor();
  await checkPage("stream-connection");
  await page.evaluate(`location.hash = ${JSON.stringify(`#/connections/${encodeURIComponent(process.env.CONSUMER!)}`)}`);
  await page.getByRole("region", { name: "Consumers" }).getByRole("link", { name: "shown.live" }).waitFor();
  assert.deepEqual(problems, []);
});
