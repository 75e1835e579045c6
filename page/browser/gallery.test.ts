/**
 * Each page in all looks, with the data of integration/shop.py.
 *
 * GALLERY: a folder for the pictures in docs/, if somebody renews them.
 */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { complaints, enter, look, page } from "./harness";

const { GALLERY, PAGE = "" } = process.env;

/** Where each page is, and what is there once its data has come. */
const PAGES = {
  queues: ["queues?sort=messages_ready&reverse=true", "thumbnails"],
  queue: ["queues/%2F/orders", "4711"],
  exchanges: ["exchanges?name=s", "shop"],
  exchange: ["exchanges/%2F/shop", "order.paid"],
  bindings: ["exchanges/%2F?exchange=shop&via=shop&key=order.paid", "The message would reach"],
  connections: ["connections", "warehouse"],
  log: ["log?area=changes", "asks for a change"],
  users: ["admin/users", "billing"],
  user: ["admin/users/billing", "invoices"],
  vhosts: ["admin/vhosts", "staging"],
  vhost: ["admin/vhosts/staging", "anna"],
  policies: ["admin/policies", "max-length"],
  policy: ["admin/policies/%2F/letters", "delivery-limit"],
  "operator-policies": ["admin/operator-policies", "There is none."],
  definitions: ["admin/definitions", "Import"],
  // At last, because its charts become longer meanwhile.
  overview: ["overview?last=1m", "n3"],
} as const;

/** A picture for docs/. It is WebP, which takes a third of a PNG. */
async function photograph(name: string, colorScheme: "light" | "dark", width: number, height: number): Promise<void> {
  if (GALLERY === undefined) return;
  await page.emulateMedia({ colorScheme });
  await page.setViewportSize({ width, height });
  const camera = await page.context().newCDPSession(page);
  const { data } = await camera.send("Page.captureScreenshot", { format: "webp", quality: 80 });
  await writeFile(join(GALLERY, `${name}.webp`), Buffer.from(data, "base64"));
}

test("somebody logs in", async () => {
  await enter("#/overview");
  await page.getByRole("rowheader", { name: "n3" }).waitFor();
});

for (const [name, [address, there]] of Object.entries(PAGES)) {
  test(`${name} can be read in all looks`, async () => {
    await page.goto(`${PAGE}#/${address}`);
    await page.getByText(there).first().waitFor();
    await look(name);
    await photograph(name, "light", 1280, 800);
  });
}

test("the overview is there in the dark and on a phone, too", async () => {
  await photograph("overview-dark", "dark", 1280, 800);
  await photograph("overview-phone", "light", 390, 800);
});

test("nobody has complained", () => assert.deepEqual(complaints, []));
