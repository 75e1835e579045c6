/** The drawing of bindings. integration/page/test_page_exchanges.py starts it, with more bindings than are drawn, and a way through two exchanges. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage, openAndLogIn, page, problems } from "./harness";

const SCRIPT = "<img src=x onerror=alert(1)>";
const node = (name: string) => page.locator(".node", { hasText: name });

test("the graph is linked from the exchanges, and truncates many bindings", async () => {
  await openAndLogIn("#/exchanges");
  await page.getByRole("link", { name: "Binding graph" }).click();
  await page.getByText("The first 150 bindings are drawn.").waitFor();
  await node("many").waitFor();
});

test("a search finds bindings that were not drawn", async () => {
  await page.getByRole("searchbox").fill("shop");
  await node(SCRIPT).waitFor();
  await node("many").waitFor({ state: "detached" });
  assert.equal(await page.getByText("are drawn").count(), 0);
  await checkPage("topology");
});

test("the route of a message is traced, and nothing is published", async () => {
  await page.getByText("Trace a message").click();
  const form = page.getByRole("form", { name: "Trace a message" });
  await form.getByLabel("Exchange").fill("shop");
  await form.getByLabel("Routing key").fill("order.new");
  await form.getByLabel("Headers").fill("kind=1");
  await form.getByRole("button", { name: "Show route" }).click();
  await page.getByText("The message would reach:").getByRole("link", { name: SCRIPT }).waitFor();
  const onRoute = await page.locator(".node.on text").allTextContents();
  assert.deepEqual(onRoute.sort(), [SCRIPT, "shop", "shop by kind"]);
  await checkPage("topology-way");
  await page.reload();
  await page.locator(".node.on", { hasText: "shop by kind" }).waitFor();
});

test("a click on an exchange shows what is around it", async () => {
  await page.getByRole("button", { name: "Clear" }).click();
  await page.getByRole("link", { name: "exchange shop by kind" }).click();
  await page.getByText("Around “shop by kind”").waitFor();
  await node("shop letters").waitFor({ state: "detached" });
  await page.getByRole("link", { name: "Open its page" }).click();
  await page.getByRole("heading", { name: "shop by kind" }).waitFor();
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
