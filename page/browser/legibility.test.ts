/** The page shows what explains a mistake. integration/page/test_page_legibility.py starts it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, checkPage, expectFailedRequest, page, settle, visit } from "./harness";

const shown = (text: string) => page.getByText(text, { exact: true }).waitFor();

test("a space at the end of a binding's key is shown, and the binding can be removed", async () => {
  await api("PUT", "queues/%2F/refunds", { durable: true });
  await visit("#/queues/%2F/refunds/bindings");
  await page.getByText("New binding").click();
  await page.getByLabel("Exchange", { exact: true }).fill("amq.topic");
  await page.getByLabel("Routing key").fill("refund.* ");
  await page.getByRole("button", { name: "Bind", exact: true }).click();
  await shown("refund.*␣");
  await checkPage("space-in-key");
  await page.getByRole("button", { name: /^Remove/ }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Remove" }).click();
  await page.getByText("refund.*␣").waitFor({ state: "detached" });
  assert.deepEqual(await api("GET", "bindings/%2F/e/amq.topic/q/refunds"), []);
});

test("a shovel's warning, and the queue that it creates, show the space that tells two names apart", async () => {
  await api("PUT", "queues/%2F/mail", { durable: true });
  await visit("#/links");
  await page.locator("summary", { hasText: "New shovel" }).click();
  await page.getByLabel("Name", { exact: true }).fill("move");
  await page.getByRole("textbox", { name: "Queue" }).first().fill("mail");
  await page.getByRole("textbox", { name: "Queue" }).last().fill("refunds ");
  await page.getByRole("button", { name: "Add shovel" }).click();
  await shown("refunds␣");
  await page.getByRole("button", { name: "Add anyway" }).click();
  await shown("The shovel was added.");
  await visit("#/queues");
  await shown("refunds");
  await page.getByRole("link", { name: "refunds␣" }).click();
  await page.getByRole("heading", { name: "refunds␣" }).waitFor();
});

test("spaces at the ends of a pattern are shown, and those within it stay", async () => {
  await api("PUT", "users/billing", { password: "guest", tags: "" });
  await api("PUT", "permissions/%2F/billing", { configure: "  ", write: " a b", read: "^refunds$ " });
  await visit("#/admin/users/billing");
  for (const pattern of ["␣␣", "␣a b", "^refunds$␣"]) await shown(pattern);
  await api("PUT", "policies/%2F/cap", { pattern: "^mail ", definition: { "max-length": 5 } });
  await visit("#/admin/policies");
  await shown("^mail␣");
});

test("in a narrow window, the refusal of a button in a table can be read whole", async () => {
  await page.setViewportSize({ width: 390, height: 800 });
  await visit("#/nodes");
  await page.getByRole("button", { name: "Drain n1" }).click();
  const refused = expectFailedRequest(400, "/n1/drain");
  await page.getByRole("dialog").getByRole("button", { name: "Drain" }).click();
  await refused;
  const refusal = page.getByRole("table").getByRole("alert").filter({ hasText: "n1" });
  await refusal.waitFor();
  await settle();
  const { x, width } = (await refusal.boundingBox())!;
  assert.ok(x >= 0 && x + width <= 390, `it reaches from ${x} to ${x + width}`);
});
