/** Shovels are checked before they are made or deleted. integration/page/test_page_links.py starts it, on a node with TLS. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, checkPage, expectFailedRequest, page, problems, visit } from "./harness";

const { TLS_URI = "", CA_FILE = "" } = process.env;
const row = (name: string) => page.getByRole("row").filter({ has: page.getByText(name, { exact: true }) });
const end = (name: string) => page.getByRole("group", { name });
const dialog = () => page.getByRole("dialog");
const shovelNames = async () => (await api<{ name: string }[]>("GET", "parameters/shovel")).map(({ name }) => name);

async function addShovel(name: string, kind: "Queue" | "Exchange", source: string, uri = ""): Promise<void> {
  await visit("#/links");
  await page.locator("summary", { hasText: "New shovel" }).click();
  await page.getByLabel("Name", { exact: true }).fill(name);
  await end("Source").getByLabel("Type").selectOption(kind.toLowerCase());
  await end("Source").getByRole("textbox", { name: kind }).fill(source);
  await end("Destination").getByRole("textbox", { name: "URI" }).fill(uri);
  await end("Destination").getByRole("textbox", { name: "Queue" }).fill("archive");
  await page.getByRole("button", { name: "Add shovel" }).click();
}

test("a paused shovel shows its lag", async () => {
  await visit("#/links");
  await row("resting").getByText("paused").waitFor();
  await row("resting").locator("[data-label=Lag]").getByText("363").waitFor();
});

test("a shovel from a misspelt queue warns before anything is made", async () => {
  await addShovel("typo", "Queue", "oders");
  await dialog().getByText(/oders.*it does not exist, so the shovel would create it/).waitFor();
  await checkPage("shovel-warning");
  await dialog().getByRole("button", { name: "Cancel" }).click();
  assert.ok(!(await shovelNames()).includes("typo"));
  assert.deepEqual(await api("GET", "queues?name=oders&page=1").then(({ items }) => items), []);
});

test("a shovel from a topic exchange without a key warns, and can be added all the same", async () => {
  await addShovel("keyless", "Exchange", "amq.topic");
  await dialog().getByText("only messages whose routing key is empty").waitFor();
  assert.ok(!(await shovelNames()).includes("keyless"));
  await dialog().getByRole("button", { name: "Add anyway" }).click();
  await row("keyless").getByText("running").waitFor();
});

test("a new shovel with an existing name is refused", async () => {
  const before = await api("GET", "parameters/shovel/%2F/resting");
  await addShovel("resting", "Queue", "orders");
  await page.getByRole("alert").getByText("This name exists already").waitFor();
  await expectFailedRequest(412, "parameters/shovel");
  assert.deepEqual(await api("GET", "parameters/shovel/%2F/resting"), before);
});

test("the deletion of a link names the backlog that goes with it, and asks again if that has grown", async () => {
  await page.getByRole("button", { name: "Pause: keyless" }).click();
  await dialog().getByRole("button", { name: "Pause" }).click();
  await row("keyless").getByText("paused").waitFor();
  for (const payload of ["a", "b", "c"]) {
    await api("POST", "exchanges/%2F/amq.topic/publish", { routing_key: "", payload, payload_encoding: "string", properties: {} });
  }
  await page.getByRole("button", { name: "Delete: keyless" }).click();
  await dialog().getByText(/“keyless” in the virtual host “\/”.*Messages to be lost, as of now: 3\./).waitFor();
  await checkPage("link-deletion");
  await api("POST", "exchanges/%2F/amq.topic/publish", { routing_key: "", payload: "d", payload_encoding: "string", properties: {} });
  await dialog().getByRole("button", { name: "Delete" }).click();
  await dialog().getByText("Messages to be lost, as of now: 4.").waitFor();
  await dialog().getByRole("button", { name: "Delete" }).click();
  await row("keyless").waitFor({ state: "detached" });
  await page.getByRole("button", { name: "Delete: resting" }).click();
  await dialog().getByText("No message is lost").waitFor();
  await dialog().getByRole("button", { name: "Cancel" }).click();
});

test("a link that is changed while its deletion is asked stays", async () => {
  const { value } = await api("GET", "parameters/shovel/%2F/resting");
  await page.getByRole("button", { name: "Delete: resting" }).click();
  await dialog().waitFor();
  await api("PUT", "parameters/shovel/%2F/resting", { value: { ...value, "src-queue": "empty" } });
  await dialog().getByRole("button", { name: "Delete" }).click();
  await page.getByText("Somebody has changed or deleted this meanwhile").waitFor(); // the console's 412 is expected already
  assert.ok((await shovelNames()).includes("resting"));
});

test("a link over TLS says in plain words that a certificate is refused", async () => {
  await addShovel("untrusted", "Queue", "orders", TLS_URI);
  await row("untrusted").getByText("failed", { exact: true }).waitFor();
  await row("untrusted").getByText(/certificate is refused.*name its CA in the URI's option cacertfile/).waitFor();
  await page.getByRole("button", { name: "Delete: untrusted" }).click();
  await dialog().getByRole("button", { name: "Delete" }).click();
  await row("untrusted").waitFor({ state: "detached" });
  await addShovel("misnamed", "Queue", "empty", `${TLS_URI}?cacertfile=${CA_FILE}&server_name_indication=other.example`);
  await row("misnamed").getByText(/certificate is refused.*use a name of the certificate/).waitFor();
});

test("a link over TLS is made on the page, and runs", async () => {
  await addShovel("secure", "Queue", "orders", `${TLS_URI}?cacertfile=${CA_FILE}`);
  await row("secure").getByText("running").waitFor();
  await row("secure").getByText("amqps://").waitFor();
  await row("secure").locator("[data-label=Forwarded]").getByText("20").waitFor();
  await checkPage("links-tls");
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
