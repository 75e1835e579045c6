/** What a dialog names is what goes: queues, their messages, bindings and exchanges. integration/page/test_page_removals.py starts it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, checkPage, control, expectFailedRequest, page, problems, visit } from "./harness";
import { declare, dialog, namesOf, outcome, payloadsIn, publish, tick } from "./queue-steps";

const press = (name: string | RegExp) => page.getByRole("button", { name }).click();
const agree = () => dialog().locator("button.danger").click();
const asked = (text: string | RegExp) => dialog().getByText(text).waitFor();

test("a bulk deletion spares a ticked queue that has left the list, and comes back", async () => {
  for (const name of ["idle.a", "idle.b"]) await declare(name);
  await visit("#/queues?name=idle.&only=no_consumer");
  await tick("idle.a");
  await tick("idle.b");
  await control("consume");
  await page.getByText("Selected: 1").waitFor();
  await press("Delete queue");
  await asked("Delete queue “idle.a”?");
  await control("cancel");
  await page.getByRole("link", { name: "idle.b" }).waitFor();
  await agree();
  await outcome().getByText("Queues deleted: 1 of 1.").waitFor();
  assert.deepEqual(await namesOf("queues", "idle."), ["idle.b"]);
});

test("a tick does not outlive its queue", async () => {
  await declare("idle.a");
  assert.equal(await page.getByLabel("Select idle.a").isChecked(), false);
  await tick("idle.a");
  await api("DELETE", "queues/%2F/idle.a");
  await page.getByLabel("Select idle.a").waitFor({ state: "detached" });
  await declare("idle.a");
  assert.equal(await page.getByLabel("Select idle.a").isChecked(), false);
});

test("ticks on an earlier page count, and a queue that was declared anew is spared and reported", async () => {
  const queues = Array.from({ length: 60 }, (_, number) => ({ name: `many.${100 + number}`, durable: true, arguments: {} }));
  await api("POST", "definitions/%2F", { queues });
  await publish("many.100", 2);
  await visit("#/queues?name=many.");
  await tick("many.100");
  await tick("many.101");
  await page.getByRole("navigation", { name: "Pagination" }).getByText("Next").click();
  await tick("many.159");
  await page.getByText("(not on this page: 2)").waitFor();
  await press("Delete queue");
  await asked("Delete 3 queues? Messages to be lost: 2.");
  assert.deepEqual(await dialog().getByRole("listitem").allTextContents(), ["“many.100”, messages: 2", "“many.101”, messages: 0", "“many.159”, messages: 0"]);
  await checkPage("bulk-deletion");
  await api("DELETE", "queues/%2F/many.101");
  await declare("many.101", 1);
  await agree();
  await outcome().getByText(/Queues deleted: 2 of 3\. Messages deleted: 2\. “many.101”: Somebody has changed/).waitFor();
  await expectFailedRequest(412, "many.101");
  assert.equal((await namesOf("queues", "many.")).length, 58);
  assert.deepEqual(await payloadsIn("many.101"), ["early"]);
});

test("delayed messages have a figure, and count as lost", async () => {
  await declare("later");
  await publish("later", 7, "delayed", { "x-delay": 3_600_000 });
  await visit("#/queues/%2F/later");
  await page.locator("dl.numbers div", { hasText: /^Delayed7$/ }).waitFor();
  await press("Delete queue");
  await asked("Messages to be lost: 7.");
});

test("a deletion asks again if more messages have come", async () => {
  await publish("later", 5);
  await agree();
  await asked(/Nothing was done yet.*Messages to be lost: 12\./);
  await checkPage("deletion-again");
  assert.deepEqual(await namesOf("queues", "later"), ["later"]);
  await publish("later", 1);
  await agree();
  await outcome().getByText("Messages deleted: 13.").waitFor();
});

test("a purge of a stream leaves what has come after its dialog", async () => {
  await api("PUT", "queues/%2F/log", { durable: true, arguments: { "x-queue-type": "stream" } });
  await publish("log", 3);
  await visit("#/queues/%2F/log");
  await press("Purge messages");
  await asked("Messages to be lost: 3.");
  await publish("log", 1, "late");
  await agree();
  await outcome().getByText("Messages deleted: 3.").waitFor();
  assert.deepEqual(await payloadsIn("log"), ["late"]);
});

test("the binding of a stream can be removed", async () => {
  await api("POST", "bindings/%2F/e/amq.topic/q/log", { routing_key: "cache.#" });
  await visit("#/queues/%2F/log/bindings");
  await press(/^Remove: /);
  await agree();
  await page.getByText("No bindings.").waitFor();
});

test("a search for queues looks only at their names, and a virtual host can be chosen", async () => {
  await api("PUT", "vhosts/mailroom");
  await api("PUT", "permissions/mailroom/guest", { configure: ".*", write: ".*", read: ".*" });
  await api("PUT", "queues/mailroom/parcels", { durable: true });
  await declare("Mail");
  await visit("#/queues");
  await page.getByRole("searchbox").fill(" mail");
  await page.getByRole("link", { name: "Mail", exact: true }).waitFor();
  await page.getByText(/^1 of \d+$/).waitFor();
  await visit("#/queues");
  await page.getByLabel("Only the queues of").selectOption("mailroom");
  await page.getByText("1 of 1", { exact: true }).waitFor();
  await page.getByRole("link", { name: "parcels" }).waitFor();
});

test("bindings from elsewhere appear, and a number differs from a text", async () => {
  await api("PUT", "exchanges/mailroom/sorter", { type: "headers", auto_delete: true });
  await visit("#/exchanges/mailroom/sorter");
  await page.getByText("No bindings.").waitFor();
  for (const code of [1, "1"]) await api("POST", "bindings/mailroom/e/sorter/q/parcels", { routing_key: "k", arguments: { code } });
  await page.getByRole("cell", { name: "code=1", exact: true }).waitFor();
  await page.getByRole("cell", { name: 'code="1"', exact: true }).waitFor();
});

test("a dialog names a binding with its virtual host, key and arguments", async () => {
  await press(/^Remove: .*code="1"/);
  await asked("from exchange “sorter” to queue “parcels”");
  assert.deepEqual(await dialog().getByRole("definition").allTextContents(), ["mailroom", "“k”", 'code="1"']);
  assert.doesNotMatch(await dialog().innerText(), /auto-delete/);
  await agree();
  await page.getByRole("cell", { name: 'code="1"', exact: true }).waitFor({ state: "detached" });
});

test("the last binding of an auto-delete exchange warns of each exchange that would go, and so does its queue", async () => {
  await api("PUT", "exchanges/mailroom/gate", { auto_delete: true });
  await api("POST", "bindings/mailroom/e/gate/e/sorter", {});
  await press(/^Remove: .*code=1/);
  await asked("are deleted too: “sorter”, “gate”.");
  await checkPage("last-binding");
  await visit("#/queues/mailroom/parcels");
  await press("Delete queue");
  await asked(/“parcels” in virtual host “mailroom”.*deleted too: “sorter” in .*, “gate” in/);
  await agree();
  await outcome().getByText("Queues deleted: 1 of 1.").waitFor();
  assert.deepEqual([await namesOf("exchanges", "sorter"), await namesOf("exchanges", "gate")], [[], []]);
});

test("a dialog names an exchange with its virtual host, and spares one that was declared anew", async () => {
  await api("PUT", "exchanges/mailroom/desk", {});
  await visit("#/exchanges/mailroom/desk");
  await press("Delete exchange");
  await asked("Delete exchange “desk” in virtual host “mailroom”");
  await api("DELETE", "exchanges/mailroom/desk");
  await api("PUT", "exchanges/mailroom/desk", {});
  await agree();
  await page.getByText("Somebody has changed or deleted this meanwhile").waitFor();
  await expectFailedRequest(412, "/desk");
  assert.deepEqual(await namesOf("exchanges", "desk"), ["desk"]);
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
