/**
 * Every page in all variants, with the data of integration/page/shop.py.
 *
 * GALLERY: the folder docs/, if somebody renews its pictures.
 */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { checkPage, control, openAndLogIn, page, problems, settle, STUCK_TIMEOUT_MS } from "./harness";

const { GALLERY, PAGE = "" } = process.env;

/** Where each page is, and what is there once its data has come. */
const PAGES = {
  messages: ["queues/%2F/orders/messages", "4711"],
  exchanges: ["exchanges?name=s", "shop"],
  exchange: ["exchanges/%2F/shop", "order.paid"],
  live: ["exchanges/%2F/shop/live?filter=order.%23", /Messages: \d\d/],
  bindings: ["exchanges/%2F?exchange=shop&via=shop&key=order.paid", "The message would reach"],
  connections: ["connections", "warehouse"],
  "mqtt-topics": ["mqtt/topics?topic=store/fridge/temperature", "celsius"],
  "mqtt-live": ["mqtt/live?filter=store/%23", /Messages: \d\d/],
  "mqtt-sessions": ["mqtt/sessions", "van-7"],
  trace: ["trace?id=orders-4700", "Timeline"],
  audit: ["audit?actor=anna", "coupons"],
  nodes: ["nodes", "All replicas are up."],
  node: ["nodes/n2", "the program"],
  log: ["log?area=changes", "'guest'"],
  users: ["admin/users", "billing"],
  user: ["admin/users/billing", "invoices"],
  vhosts: ["admin/vhosts", "staging"],
  vhost: ["admin/vhosts/staging", "anna"],
  policies: ["admin/policies", "max-length"],
  policy: ["admin/policies/%2F/dead-letters", "delivery-limit"],
  "operator-policies": ["admin/operator-policies", "No policies found."],
  definitions: ["admin/definitions", "Import"],
  // Late, because the warehouse counts as stuck only after a minute.
  consumers: ["consumers", "no ack for"],
  queue: ["queues/%2F/orders?last=1m", "warehouse"],
  // Late, because no queue counts as growing in its first minute.
  queues: ["queues?sort=messages_ready&reverse=true", "thumbnails"],
  // Last, so that its charts have had time to fill.
  overview: ["overview?last=1m", "3 / 3"],
} as const;

const IN_MANUAL = ["consumers", "dead-node", "live", "node", "queue", "queues", "trace"];

/** A picture for docs/. It is WebP, which takes a third of a PNG. */
async function screenshot(name: string, height = 800): Promise<void> {
  if (GALLERY === undefined || !IN_MANUAL.includes(name)) return;
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize({ width: 1200, height });
  await settle();
  const devtools = await page.context().newCDPSession(page);
  const { data } = await devtools.send("Page.captureScreenshot", { format: "webp", quality: 80 });
  await writeFile(join(GALLERY, "operations", "pictures", `${name}.webp`), Buffer.from(data, "base64"));
}

test("somebody logs in", async () => {
  await openAndLogIn("#/nodes");
  await page.getByRole("rowheader", { name: "n3" }).waitFor();
});

for (const [name, [address, marker]] of Object.entries(PAGES)) {
  test(`${name} passes the checks in all variants`, async () => {
    await page.goto(`${PAGE}#/${address}`);
    await page.getByText(marker).first().waitFor(name === "consumers" ? { timeout: STUCK_TIMEOUT_MS } : {});
    if (name === "audit") await page.locator(".audit summary", { hasText: "deleted" }).click();
    await checkPage(name);
    await screenshot(name, name === "node" ? 950 : 800);
    if (name === "overview" && GALLERY !== undefined) {
      await page.emulateMedia({ colorScheme: "light" });
      await page.setViewportSize({ width: 1200, height: 800 });
      await settle();
      await page.screenshot({ path: join(GALLERY, "page.png"), fullPage: true });
    }
  });
}

test("a dead node stands out on every page", async () => {
  await page.goto(`${PAGE}#/nodes`);
  await control("kill");
  await page.getByText("shards lack a replica").waitFor();
  await page.getByText("without a leader").waitFor({ state: "detached" });
  await checkPage("nodes-dead-node");
  await screenshot("dead-node", await page.evaluate<number>("document.documentElement.scrollHeight"));
  for (const name of ["queues", "queue", "mqtt-sessions"] as const) {
    await page.goto(`${PAGE}#/${PAGES[name][0]}`);
    await page.getByText(PAGES[name][1]).first().waitFor();
    await page.locator(".banner summary").getByText(/n3 is (unreachable|down)/).waitFor();
    await checkPage(`${name}-dead-node`);
  }
});

test("the console has no errors, and no other host was contacted", () => assert.deepEqual(problems, []));
