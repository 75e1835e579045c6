/**
 * Exchanges and what is bound to them. integration/page/test_page_exchanges.py starts it, with a queue whose name is a script.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, expectFailedRequest, openAndLogIn, openTab, page, problems } from "./harness";

/** Runs as a script wherever a name is not escaped. */
const SCRIPT = "<img src=x onerror=alert(1)>";

test("a form for an exchange has the arguments of its type", async () => {
  await openAndLogIn("#/exchanges");
  await page.getByText("New exchange").click();
  const form = page.getByRole("form", { name: "New exchange" });
  await form.getByLabel(/^Type/).selectOption("x-delayed-message");
  await form.getByLabel("Routing type").waitFor();
  await checkPage("new-exchange");
  await form.getByLabel(/^Type/).selectOption("headers");
  await form.getByLabel("Name", { exact: true }).fill(SCRIPT);
  await form.getByRole("button", { name: "Add exchange" }).click();
  await page.getByRole("heading", { name: SCRIPT }).waitFor();
  await page.getByText("No bindings.").waitFor();
});

test("a binding has conditions, and a message shows which queue took it", async () => {
  await page.getByText("New binding").click();
  const form = page.getByRole("form", { name: "New binding" });
  await form.getByRole("textbox", { name: "Queue" }).fill("absent");
  await form.getByRole("button", { name: "Bind" }).click();
  await form.getByText("no queue 'absent' in vhost '/'").waitFor();
  await expectFailedRequest(404, "/q/absent");
  await form.getByRole("textbox", { name: "Queue" }).fill(SCRIPT);
  await form.getByLabel("Headers to match").fill(`kind=${SCRIPT}`);
  await form.getByRole("button", { name: "Bind" }).click();
  await page.getByRole("cell", { name: `kind="${SCRIPT}"`, exact: true }).waitFor();
  await page.getByLabel("Payload", { exact: true }).fill("two cups");
  await page.getByRole("button", { name: "Publish", exact: true }).click();
  await page.getByText("Published, but not routed to any queue.").waitFor();
  await page.getByText("Exchange, headers and properties").click();
  await page.getByLabel("Headers, one per line", { exact: true }).fill(`kind=${SCRIPT}`);
  await page.getByRole("button", { name: "Publish", exact: true }).click();
  await page.getByText("Routed to:").getByRole("link", { name: SCRIPT }).waitFor();
  await checkPage("exchange");
});

test("the queue has the same binding, and removes it after a confirmation", async () => {
  await page.getByText("Routed to:").getByRole("link", { name: SCRIPT }).click();
  await openTab("Bindings");
  await page.getByRole("cell", { name: `kind="${SCRIPT}"`, exact: true }).waitFor();
  await checkPage("queue-bindings");
  await page.getByRole("button", { name: /^Remove: / }).click();
  const question = page.getByRole("dialog");
  assert.match((await question.textContent()) ?? "", new RegExp(`from exchange “${SCRIPT.replace(/[()]/g, "\\$&")}” to`));
  await question.getByRole("button", { name: "Remove" }).click();
  await page.getByText("No bindings.").waitFor();
});

test("an exchange is deleted after a confirmation, and is no longer in the list", async () => {
  await page.getByRole("link", { name: "Exchanges" }).click();
  await page.getByRole("link", { name: "amq.topic" }).waitFor();
  await checkPage("exchanges");
  await page.getByRole("link", { name: SCRIPT }).click();
  await page.getByRole("button", { name: "Delete exchange" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Delete exchange" }).click();
  await page.getByRole("link", { name: "amq.topic" }).waitFor();
  assert.equal(await page.getByRole("link", { name: SCRIPT }).count(), 0);
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
