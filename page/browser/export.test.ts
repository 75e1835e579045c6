/** Downloads the definitions of the cluster and of the virtual host "shop" into FOLDER, for RabbitMQ to import. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { page, problems, visit } from "./harness";

test("an administrator downloads both kinds of export", async () => {
  await visit("#/admin/definitions");
  for (const vhost of ["", "shop"]) {
    await page.getByLabel("From").selectOption(vhost);
    const started = page.waitForEvent("download");
    await page.getByRole("button", { name: "Download" }).click();
    const download = await started;
    await download.saveAs(join(process.env["FOLDER"]!, download.suggestedFilename()));
  }
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
