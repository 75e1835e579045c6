/** Publishing, routes, the graph and the live view tell what the router does. integration/page/test_page_routes.py starts it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, checkPage, control, expectFailedRequest, page, problems, visit } from "./harness";

const publishButton = () => page.getByRole("button", { name: "Publish", exact: true });
const traceForm = () => page.getByRole("form", { name: "Trace a message" });
const reached = () => page.getByText("The message would reach:");
const messagesOf = async (queue: string) => (await api("GET", `queues/%2F/${queue}`)).messages;
const bind = (exchange: string, queue: string, key = "") => api("POST", `bindings/%2F/e/${exchange}/q/${queue}`, { routing_key: key });
const send = (exchange: string, key: string) =>
  api("POST", `exchanges/%2F/${exchange}/publish`, { routing_key: key, payload: key, payload_encoding: "string", properties: {} });

async function declare(exchange: string, options: object, queues: Record<string, object> = {}): Promise<void> {
  await api("PUT", `exchanges/%2F/${exchange}`, { type: "fanout", durable: true, ...options });
  for (const [queue, args] of Object.entries(queues)) {
    await api("PUT", `queues/%2F/${queue}`, { durable: true, arguments: args });
    await bind(exchange, queue);
  }
}

async function showRoute(exchange: string, key: string): Promise<void> {
  await traceForm().getByLabel("Exchange").fill(exchange);
  await traceForm().getByLabel("Routing key").fill(key);
  await traceForm().getByRole("button", { name: "Show route" }).click();
}

test("a double click on Publish sends one message", async () => {
  await declare("single", {}, { once: {} });
  await visit("#/exchanges/%2F/single");
  await page.getByLabel("Payload", { exact: true }).fill("one");
  await publishButton().dblclick({ delay: 100 });
  await page.getByText("Routed to:").getByRole("link", { name: "once" }).waitFor();
  assert.equal(await messagesOf("once"), 1);
});

test("a line that is no header is refused, and nothing is published", async () => {
  await page.getByText("Exchange, headers and properties").click();
  await page.getByLabel("Headers, one per line", { exact: true }).fill("customer: anna");
  await page.getByText("Routed to:").waitFor({ state: "detached" });
  await publishButton().click();
  await page.getByRole("alert").getByText("The line “customer: anna” is not a header.").waitFor();
  assert.equal(await messagesOf("once"), 1);
});

test("a publish to a fanout with a full queue says which queue refused, and which has it", async () => {
  await declare("news", {}, { full: { "x-max-length": 0, "x-overflow": "reject-publish" }, roomy: {} });
  await visit("#/exchanges/%2F/news");
  await publishButton().click();
  await page.getByRole("alert").getByText(/queue 'full' is full.*it has reached queue 'roomy'/).waitFor();
  await expectFailedRequest(400, "/news/publish");
  await checkPage("publish-refused");
});

test("Show route asks again, and keeps no answer beside an error", async () => {
  await declare("orders", { type: "direct" }, { first: {} });
  await visit("#/exchanges/%2F?via=orders");
  await reached().getByRole("link", { name: "first" }).waitFor();
  await bind("orders", "roomy");
  await showRoute("orders", "");
  await reached().getByRole("link", { name: "roomy" }).waitFor();
  await showRoute("oders", "");
  await page.getByText("There is no exchange “oders” in this virtual host.").waitFor();
  await expectFailedRequest(404, "/oders/route");
  assert.equal(await reached().or(page.locator(".node.on")).count(), 0);
});

test("a route from an internal exchange is refused, and so is a publish to it", async () => {
  await declare("inner", { internal: true }, { behind: {} });
  await showRoute("inner", "");
  await page.getByRole("alert").getByText("cannot publish to internal exchange 'inner'").waitFor();
  await expectFailedRequest(400, "/inner/route");
  await visit("#/exchanges/%2F/single");
  await page.getByText("Exchange, headers and properties").click();
  await page.locator("input[name=exchange]").fill("inner");
  await publishButton().click();
  await page.getByRole("alert").getByText("cannot publish to internal exchange 'inner'").waitFor();
  await expectFailedRequest(400, "/inner/publish");
});

test("MQTT sessions are in the route, and in the result of a publish", async () => {
  await visit("#/exchanges/%2F?via=amq.topic&key=home.lamp");
  await reached().getByRole("link", { name: "mqtt-subscription-phone" }).waitFor();
  await reached().getByText("MQTT clients at n1").waitFor();
  await page.locator(".node.on", { hasText: "mqtt-subscription-phone" }).waitFor();
  await checkPage("route-mqtt");
  await visit("#/exchanges/%2F/amq.topic");
  await page.locator("[data-name=publish]").getByLabel("Routing key").fill("home.lamp");
  await page.getByLabel("Payload", { exact: true }).fill("on");
  await publishButton().click();
  await page.getByText("Routed to:").getByRole("link", { name: "mqtt-subscription-phone" }).waitFor();
  await page.getByText("Routed to:").getByText("MQTT clients at n1").waitFor();
  await control("check devices");
});

test("the graph says that nothing matches a search", async () => {
  await visit("#/exchanges/%2F?text=absent");
  await page.getByText("No match.").waitFor();
  assert.equal(await page.getByText("No bindings in this virtual host.").count(), 0);
});

test("the graph has a choice of virtual host, and draws an exchange that has only an alternate exchange", async () => {
  await api("PUT", "vhosts/shop");
  await api("PUT", "permissions/shop/guest", { configure: ".*", write: ".*", read: ".*" });
  await api("PUT", "exchanges/shop/lone", { durable: true });
  await api("PUT", "exchanges/shop/rest", { type: "fanout", durable: true, internal: true });
  await api("PUT", "policies/shop/catch", { pattern: "^lone$", "apply-to": "exchanges", definition: { "alternate-exchange": "rest" } });
  await visit("#/exchanges/%2F");
  await page.getByLabel("Virtual host").selectOption("shop");
  await page.getByRole("link", { name: "exchange lone" }).waitFor();
  assert.equal(await page.locator(".edge.alternate").count(), 1);
});

test("an exchange shows its virtual host, and an alternate exchange from a policy", async () => {
  await visit("#/exchanges/shop/lone");
  await page.getByRole("heading", { name: "lone shop" }).waitFor();
  await page.getByText("set by the policy “catch”").waitFor();
  await page.getByText("goes to the alternate exchange").getByRole("link", { name: "rest" }).waitFor();
  await checkPage("exchange-alternate");
});

test("the live view of an internal alternate exchange says where its messages appear", async () => {
  await visit("#/exchanges/shop/rest/live");
  await page.getByText("Clients cannot publish to an internal exchange.").waitFor();
  await checkPage("live-alternate");
  await page.getByText("They appear where they were published").getByRole("link", { name: "lone" }).click();
  await page.getByRole("heading", { name: "lone shop" }).waitFor();
  await page.getByText("Watching").waitFor();
});

test("the live view marks unroutable messages", async () => {
  await bind("orders", "first", "known");
  await visit("#/exchanges/%2F/orders/live");
  await page.getByText("Watching").waitFor();
  await send("orders", "known");
  await send("orders", "stray");
  await page.getByText("Messages: 2").waitFor();
  assert.deepEqual(await page.locator(".live li", { hasText: "unroutable" }).locator("strong").allTextContents(), ["stray"]);
  await checkPage("live-unroutable");
});

test("the live view continues when its exchange is declared anew", async () => {
  await api("DELETE", "exchanges/%2F/orders");
  await expectFailedRequest(404, "/exchanges/%2F/orders");
  await page.getByText("This exchange does not exist now.").waitFor();
  await declare("orders", {});
  await page.getByText("Watching").waitFor();
  await send("orders", "again");
  await page.locator(".live li", { hasText: "again" }).waitFor();
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
