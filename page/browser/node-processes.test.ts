/** A node of two processes shows each of them. Another one is drained from its view, and leaves. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, openAndLogIn, page, problems } from "./harness";

const { PAGE = "" } = process.env;

test("the name of a process leads to its node, where each has its own memory", async () => {
  await openAndLogIn("#/nodes/n1%2B2");
  await page.getByRole("heading", { name: "n1", exact: true }).waitFor();
  await page.getByText("2 processes").waitFor();
  for (const name of ["n1", "n1+2"]) await page.getByRole("table", { name: `What holds the memory of ${name}`, exact: true }).waitFor();
  assert.equal(await page.getByText(/MiB of 512 MiB/).count(), 2);
  await checkPage("node-processes");
});

test("a drained node says that it has left", async () => {
  await page.goto(`${PAGE}#/nodes/n2`);
  await page.getByRole("button", { name: "Drain n2" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Drain" }).click();
  await page.getByText("This node has left the cluster.").waitFor({ timeout: 120_000 });
});

test("the console has no errors, and no other host was contacted", () => {
  // The view may ask once more for the memory of the node that has just left.
  assert.deepEqual(problems.filter((each) => !/status of 404 .*nodes\/n2\/memory/.test(each)), []);
});
