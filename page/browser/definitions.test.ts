/** An import does what its preview has shown, and then tells what it has done. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { api, checkPage, expectFailedRequest, page, problems, visit } from "./harness";

const FOLDER = mkdtempSync(join(tmpdir(), "warren-definitions-"));
const FILE = join(FOLDER, "definitions.json");
after(() => rmSync(FOLDER, { recursive: true }));

const importButton = () => page.getByRole("button", { name: "Import definitions" });
const figure = (name: string) => page.locator("dl.numbers div").filter({ has: page.getByText(name, { exact: true }) }).locator("dd").textContent();
const queues = (vhost: string, names: string[]) => names.map((name) => ({ vhost, name, durable: true }));

async function preview(definitions: object): Promise<void> {
  writeFileSync(FILE, JSON.stringify(definitions));
  await visit("#/admin/definitions");
  await page.getByLabel("File").setInputFiles(FILE);
  await importButton().waitFor();
}

test("a preview shows a new password beside new tags", async () => {
  await api("PUT", "users/anna", { password: "cups", tags: [] });
  await preview({ users: [{ name: "anna", password: "pots", tags: ["monitoring"] }] });
  const row = page.getByRole("listitem").filter({ hasText: "anna" });
  await row.getByText("monitoring").waitFor();
  await row.getByText("new password").waitFor();
  await importButton().click();
  await page.getByText("Definitions imported.").waitFor();
  assert.equal(await figure("changed"), "1");
});

test("the result counts what was added", async () => {
  await preview({ exchanges: Array.from({ length: 49 }, (_, number) => ({ vhost: "/", name: `shelf-${number}`, type: "fanout" })) });
  await importButton().click();
  await page.getByText("Definitions imported.").waitFor();
  assert.equal(await figure("added"), "49");
  assert.equal(await page.getByText("Nothing would change.").count(), 0);
});

test("the result of an import that a limit cuts short names what is missing, and why", async () => {
  await api("PUT", "vhosts/small", {});
  await api("PUT", "vhost-limits/small/max-queues", { value: 1 });
  await preview({ queues: queues("small", ["cups", "pots", "mugs"]) });
  await importButton().click();
  await page.getByText(/Only a part of the file was imported.*limit/s).waitFor();
  await expectFailedRequest(400, "/api/definitions");
  assert.deepEqual([await figure("added"), await figure("not imported")], ["1", "2"]);
  assert.deepEqual(await page.locator("details", { has: page.getByText("Not imported", { exact: true }) }).locator("strong").allTextContents(), ["small  pots", "small  mugs"]);
  assert.deepEqual(await api("GET", "queues/small?columns=name"), [{ name: "cups" }]);
  await checkPage("partial-import");
});

test("a file that is edited after its preview is imported as it was previewed", async () => {
  await preview({ queues: queues("/", ["previewed"]) });
  writeFileSync(FILE, JSON.stringify({ queues: queues("/", ["edited", "afterwards"]) }));
  await importButton().click();
  await page.getByText("Definitions imported.").waitFor();
  assert.deepEqual(await api("GET", "queues/%2F?columns=name"), [{ name: "previewed" }]);
});

test("an import does not overwrite a change that its preview has not shown", async () => {
  await preview({ vhosts: [{ name: "small", description: "" }, { name: "large" }] });
  await api("PUT", "vhosts/small", { description: "Cups" });
  await importButton().click();
  await page.getByText("The cluster has changed since the preview").waitFor();
  assert.equal(await figure("to change"), "1");
  assert.equal((await api("GET", "vhosts/small")).description, "Cups");
});

test("an import that leaves no administrator asks first", async () => {
  await preview({ users: [{ name: "guest", tags: ["management"] }] });
  await importButton().click();
  await page.getByRole("dialog").getByText("This leaves no administrator").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Cancel" }).click();
  assert.deepEqual((await api("GET", "users/guest")).tags, ["administrator"]);
});

test("the name of an export says what it holds, and its button looks like one", async () => {
  await visit("#/admin/definitions");
  const button = page.getByRole("button", { name: "Download" });
  const names = [];
  for (const vhost of ["", "small"]) {
    await page.getByLabel("From").selectOption(vhost);
    const saved = page.waitForEvent("download");
    await button.click();
    names.push((await saved).suggestedFilename());
  }
  assert.deepEqual(names, ["definitions-cluster.json", "definitions-vhost-small.json"]);
  await page.mouse.move(0, 0);
  assert.notEqual(await button.evaluate((element) => getComputedStyle(element).borderTopColor), "rgba(0, 0, 0, 0)");
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
