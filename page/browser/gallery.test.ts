/**
 * Every page in all variants, with the data of integration/page/shop.py.
 *
 * GALLERY: a folder for the pictures in docs/, if somebody renews them.
 */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { checkPage, openAndLogIn, page, problems } from "./harness";

const { GALLERY, PAGE = "" } = process.env;
/** A queue's charts start empty, and its picture should have lines. */
const CHART_FILL_MS = 45_000;

/** Where each page is, and what is there once its data has come. */
const PAGES = {
  queues: ["queues?sort=messages_ready&reverse=true", "thumbnails"],
  messages: ["queues/%2F/orders/messages", "4711"],
  exchanges: ["exchanges?name=s", "shop"],
  exchange: ["exchanges/%2F/shop", "order.paid"],
  bindings: ["exchanges/%2F?exchange=shop&via=shop&key=order.paid", "The message would reach"],
  connections: ["connections", "warehouse"],
  log: ["log?area=changes", "'guest'"],
  users: ["admin/users", "billing"],
  user: ["admin/users/billing", "invoices"],
  vhosts: ["admin/vhosts", "staging"],
  vhost: ["admin/vhosts/staging", "anna"],
  policies: ["admin/policies", "max-length"],
  policy: ["admin/policies/%2F/dead-letters", "delivery-limit"],
  "operator-policies": ["admin/operator-policies", "No policies found."],
  definitions: ["admin/definitions", "Import"],
  queue: ["queues/%2F/orders?last=1m", "warehouse"],
  // Last, so that its charts have had time to fill.
  overview: ["overview?last=1m", "n3"],
} as const;

/** A picture for docs/. It is WebP, which takes a third of a PNG. */
async function screenshot(name: string, colorScheme: "light" | "dark", width: number, height: number): Promise<void> {
  if (GALLERY === undefined) return;
  await page.emulateMedia({ colorScheme });
  await page.setViewportSize({ width, height });
  const devtools = await page.context().newCDPSession(page);
  const { data } = await devtools.send("Page.captureScreenshot", { format: "webp", quality: 80 });
  await writeFile(join(GALLERY, `${name}.webp`), Buffer.from(data, "base64"));
}

test("somebody logs in", async () => {
  await openAndLogIn("#/overview");
  await page.getByRole("rowheader", { name: "n3" }).waitFor();
});

for (const [name, [address, marker]] of Object.entries(PAGES)) {
  test(`${name} passes the checks in all variants`, async () => {
    await page.goto(`${PAGE}#/${address}`);
    await page.getByText(marker).first().waitFor();
    if (GALLERY !== undefined && name === "queue") await page.waitForTimeout(CHART_FILL_MS);
    await checkPage(name);
    await screenshot(name, "light", 1200, 800);
  });
}

test("the overview is there in the dark and on a phone, too", async () => {
  await screenshot("overview-dark", "dark", 1200, 800);
  await screenshot("overview-phone", "light", 390, 800);
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
