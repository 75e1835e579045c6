/** A flood in a cluster with an older policy. integration/page/test_page_admin.py starts it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, openAndLogIn, page, problems } from "./harness";

test("an argument without effect is shown as that, with the name that was meant", async () => {
  await openAndLogIn("#/queues/%2F/imports");
  await page.getByText("misspelled argument").waitFor();
  await page.getByRole("row", { name: "delivery-rate" }).getByText("did you mean x-delivery-rate?").waitFor();
});

test("the form says that an older policy keeps the queue, and fills in what works", async () => {
  await page.evaluate("location.hash = '#/admin/policies/new'");
  await page.getByLabel("Name", { exact: true }).fill("imports");
  await page.getByLabel("Pattern", { exact: true }).fill("^imports$");
  await page.getByText("Stay with the policy house-rules: 1 (imports)").waitFor();
  assert.equal(await page.getByText("Queues: 1").count(), 0);
  await page.getByRole("group", { name: "Rates and fairness" }).getByLabel("delivery-rate", { exact: true }).fill("6/h");
  await page.getByRole("button", { name: "Save" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByText("No setting in force changes.").waitFor();
  await dialog.getByText("delivery-limit=20 delivery-rate=6/h --priority 1").waitFor();
  await checkPage("hidden-policy");
  await dialog.getByRole("button", { name: "Fill that into the form" }).click();
  await page.getByText("Queues: 1 (imports)").waitFor();
  assert.equal(await page.getByLabel("delivery-limit").inputValue(), "20");
  await page.getByRole("button", { name: "Preview" }).click();
  await page.getByText('delivery-rate: none → "6/h"').waitFor();
  await checkPage("policy-effects");
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByRole("heading", { name: "imports" }).waitFor();
});

test("a queue shows what overrides its arguments, and which policies it does not follow", async () => {
  await page.evaluate("location.hash = '#/queues/%2F/imports'");
  await page.getByText("These match too").getByRole("link", { name: "house-rules" }).waitFor();
  await page.getByText("Change an argument").click();
  await page.getByLabel("Argument", { exact: true }).selectOption("delivery-rate");
  await page.getByRole("textbox", { name: "x-delivery-rate" }).fill("9/s");
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByRole("dialog").getByText("the policy 'imports' sets the stricter 6/h").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Make the change" }).click();
  await page.getByRole("row", { name: 'overrides "9/s"' }).waitFor();
  await checkPage("queue-settings");
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
