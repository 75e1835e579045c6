/** The list of messages finds, shows and changes exactly what it says. integration/page/test_page_messages.py fills the queues. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, checkPage, control, expectFailedRequest, page, problems, visit } from "./harness";

const button = (name: string | RegExp) => page.getByRole("button", { name, exact: true });
const text = (wanted: string | RegExp) => page.getByText(wanted).waitFor();
const line = (wanted: string) => page.locator(".messages li", { has: page.locator("summary code").getByText(wanted, { exact: true }) });
const open = (queue: string, query = "") => visit(`#/queues/%2F/${queue}/messages${query}`);
const assertSize = async (queue: string, size: number) => assert.equal((await api("GET", `queues/%2F/${queue}`)).messages_total, size, queue);

async function selectAll(count: string): Promise<void> {
  await page.getByLabel("Select all that match").check();
  await page.getByText(`Selected: ${count}`, { exact: true }).waitFor();
}

/** `meanwhile` runs while the dialog is open. */
async function deleteSelected(count: string, meanwhile?: () => Promise<void>): Promise<void> {
  await button("Delete messages").click();
  await page.getByRole("dialog").getByText(`Messages to be lost: ${count}.`).waitFor();
  await meanwhile?.();
  await page.getByRole("dialog").getByRole("button", { name: "Delete messages" }).click();
  await text("Messages deleted:");
}

async function moveTo(queue: string): Promise<void> {
  await page.getByLabel("Target queue").fill(queue);
  await button("Move").click();
}

test("selecting all spares the messages that arrive later, and one that its consumer returns", async () => {
  await open("few");
  await selectAll("3");
  await deleteSelected("3", () => control("add to few"));
  await text("Messages deleted: 3.");
  await assertSize("few", 8);
});

test("a search goes on behind the first 10,000 messages, and says so", async () => {
  let resume = () => {};
  const resumed = new Promise<void>((resolve) => { resume = resolve; });
  await page.route(/messages\?.*from=/, (route) => resumed.then(() => route.continue()));
  try {
    await open("many", "?text=needle");
    await text("Searching the queue, step 2. Found so far: 0.");
    assert.equal(await page.getByText("No messages found.").count(), 0);
  } finally {
    resume();
    await page.unrouteAll({ behavior: "wait" });
  }
  await line("needle 11500").waitFor();
  await text("Messages 1 to 2");
});

test("the count of all matches does not stop early", async () => {
  await open("many", "?text=needle");
  await selectAll("2");
  await open("many");
  await selectAll("12,000");
});

test("a message is found by its id", async () => {
  await open("many");
  await page.getByLabel("Message or correlation id").fill("id-11999");
  await page.locator(".messages li:only-child", { hasText: "hay 11999" }).waitFor();
});

test("the pages turn in both directions, and say where they are", async () => {
  await open("many");
  await button("Next").click();
  await text("Messages 51 to 100");
  await button("Next").click();
  await line("hay 100").getByText("position 101").waitFor();
  await button("Previous").click();
  await line("hay 50").waitFor();
  await button("Previous").click();
  await text("Messages 1 to 50");
});

test("the buttons stay in view", async () => {
  await open("many");
  for (const row of ["hay 49", "hay 25"]) {
    await line(row).getByRole("checkbox").check();
    for (const name of ["Delete messages", /^Next/]) {
      const { y } = (await button(name).boundingBox())!;
      assert.ok(y >= 0 && y < page.viewportSize()!.height, `${name} is at ${y}`);
    }
  }
  await checkPage("message-tools");
});

test("ticks on an earlier page count", async () => {
  await open("many");
  await line("hay 1").getByRole("checkbox").check();
  await button(/^Next/).click();
  await line("hay 51").getByRole("checkbox").check();
  await deleteSelected("2");
  await assertSize("many", 11_998);
});

test("a selection of more than 10,000 spares later messages too", async () => {
  await open("many");
  await selectAll("11,998");
  await deleteSelected("11,998", () => control("add to many"));
  await page.locator(".outcome").getByText("Messages deleted: 11,998.", { exact: true }).waitFor();
  await assertSize("many", 7);
});

test("a misspelt target is named, and the selection stays", async () => {
  await open("hundred");
  await selectAll("100");
  await moveTo("drop-haed");
  await expectFailedRequest(404, "messages/move");
  await page.getByRole("alert").getByText(/no queue .drop-haed./).waitFor();
  await text("Selected: 100");
  await assertSize("hundred", 100);
});

test("a move into a queue with a limit loses nothing, and says what stayed and why", async () => {
  for (const [target, selected, left] of [["drop-head", "100", 60], ["reject-publish", "60", 20]] as const) {
    await open("hundred");
    await selectAll(selected);
    await moveTo(target);
    await text(`Messages moved: 40. Left as they were, because their target is full: ${left}.`);
    await assertSize("hundred", left);
    await assertSize(target, 100);
  }
});

test("waiting dead letters are listed from their notice, and can be moved, redriven and deleted", async () => {
  await visit("#/queues/%2F/stranded");
  await page.getByRole("link", { name: "Show these dead letters" }).click();
  await line("letter 3").getByText("rejected in stranded").waitFor();
  assert.equal(await line("ready").count(), 0);
  await page.getByLabel("Select message letter 0").check();
  await checkPage("waiting-letters");
  await moveTo("saved");
  await text("Messages moved: 1.");
  await page.getByLabel("Select message letter 1").check();
  await button("Redrive to source queue").click();
  await text("Messages redriven: 1.");
  await line("letter 1").waitFor({ state: "detached" });
  await selectAll("2");
  await deleteSelected("2");
  await assertSize("stranded", 2);
  await assertSize("saved", 1);
});

test("a header stands beside the property of its name", async () => {
  await open("odd");
  await page.locator(".messages summary").click();
  await page.getByRole("group", { name: "Properties", exact: true }).getByText("of the property").waitFor();
  await page.getByRole("group", { name: "Headers", exact: true }).getByText("of the header").waitFor();
  await checkPage("message-values");
});

test("a 64-bit number keeps its digits, in a header, in a payload, and in what the node pushes", async () => {
  await open("odd");
  await page.locator(".messages summary").click();
  for (const shown of ["1234567890123456789", "[-9223372036854775807,0.5]"]) await page.locator("dd").getByText(shown, { exact: true }).waitFor();
  await page.locator("pre").getByText("9007199254740993").waitFor();
  await visit("#/queues/%2F/odd");
  await page.getByRole("heading", { name: "odd" }).waitFor();
  await control("limit odd");
  await page.locator("code").getByText("9007199254740995", { exact: true }).waitFor();
});

test("a dead letter that was consumed is not lost, and a rejected message without a dead letter exchange is", async () => {
  for (const [id, fate] of [["consumed", "Dead-lettered"], ["dropped", "Lost"]] as const) {
    await visit(`#/trace?id=${id}`);
    assert.equal(await page.locator(".verdict .badge").innerText(), fate);
  }
});

test("a tracing rule for a missing exchange is refused", async () => {
  await visit("#/trace");
  await page.getByLabel("Name").fill("orders");
  await page.getByLabel("Exchange").fill("amq.topik");
  await button("Add rule").click();
  await text("The virtual host “/” has no exchange “amq.topik”.");
  await expectFailedRequest(404, "amq.topik");
  assert.deepEqual(await api("GET", "trace/rules"), []);
  await checkPage("rule-refused");
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
