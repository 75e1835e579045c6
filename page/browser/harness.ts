/**
 * A real browser for a story, and what must be true of each page in it.
 *
 * PAGE: the address. CHROMIUM: the program. PICTURES: a folder for pictures of each page, if somebody wants some.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { after, before } from "node:test";
import { chromium, type Browser, type Page } from "playwright-core";

const { PAGE = "", CHROMIUM = "", PICTURES } = process.env;
const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const LOOKS = [
  { name: "light", colorScheme: "light", width: 1280 },
  { name: "dark", colorScheme: "dark", width: 1280 },
  { name: "phone", colorScheme: "light", width: 390 },
  { name: "phone-dark", colorScheme: "dark", width: 390 },
] as const;

let browser: Browser;
export let page: Page;
/** Errors in the console, scripts that have run, and requests to other hosts. */
export const complaints: string[] = [];

before(async () => {
  browser = await chromium.launch({
    executablePath: CHROMIUM,
    args: ["--disable-background-networking", "--disable-component-update", "--disable-sync"],
  });
  page = await browser.newPage({ locale: "en" });
  page.setDefaultTimeout(20_000);
  page.on("console", (said) => said.type() === "error" && complaints.push(said.text()));
  page.on("pageerror", (error) => complaints.push(error.message));
  page.on("dialog", (dialog) => complaints.push(`a script has run: ${dialog.message()}`));
  page.on("request", (asked) => isOwn(asked.url()) || complaints.push(`asks another host: ${asked.url()}`));
});

after(async () => {
  await browser.close();
  process.stdin.unref();
});

/** What somebody saves as a file has an address within the page. */
function isOwn(url: string): boolean {
  return url.startsWith(PAGE) || url.startsWith(`blob:${PAGE}`);
}

/** Have integration/stories.py do something with the cluster, such as `kill n3`, and wait until it is done. */
export async function please(deed: string): Promise<void> {
  console.log(`please ${deed}`);
  await once(process.stdin, "data");
}

/**
 * Open the page at an address, and log in.
 *
 * Args: before: is done while the page asks for the login; user: whose password is "guest".
 */
export async function enter(address: string, before?: () => Promise<void>, user = "guest"): Promise<void> {
  await page.goto(`${PAGE}${address}`);
  await before?.();
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill("guest");
  await page.keyboard.press("Enter");
}

/** Look at the page in light and dark, wide and narrow: axe finds nothing wrong, and nothing sticks out. */
export async function look(name: string): Promise<void> {
  for (const { name: look, colorScheme, width } of LOOKS) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 900 });
    await page.evaluate(AXE);
    const found = await page.evaluate<string[]>(
      "axe.run().then(({ violations }) => violations.map(({ id, nodes }) => `${id}: ${nodes.map((each) => each.html)}`))",
    );
    assert.deepEqual(found, [], `${name}, ${look}`);
    const isWider = await page.evaluate<boolean>("document.documentElement.scrollWidth > innerWidth");
    assert.equal(isWider, false, `${name} is wider than the window, ${look}`);
    if (PICTURES) await page.screenshot({ path: join(PICTURES, `${name}-${look}.png`), fullPage: true });
  }
  await page.setViewportSize({ width: 1280, height: 900 });
}
