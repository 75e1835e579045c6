/**
 * Starts Chromium for a scenario, and checks what must hold for every page.
 *
 * Environment: PAGE, the URL; CHROMIUM, the executable; PICTURES, an optional folder for screenshots.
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
const VARIANTS = [
  { name: "light", colorScheme: "light", width: 1200 },
  { name: "dark", colorScheme: "dark", width: 1200 },
  { name: "phone", colorScheme: "light", width: 390 },
  { name: "phone-dark", colorScheme: "dark", width: 390 },
] as const;

let browser: Browser;
export let page: Page;
/** Errors in the console, scripts that have run, and requests to other hosts. */
export const problems: string[] = [];

before(async () => {
  browser = await chromium.launch({
    executablePath: CHROMIUM,
    args: ["--disable-background-networking", "--disable-component-update", "--disable-sync"],
  });
  page = await browser.newPage({ locale: "en" });
  page.setDefaultTimeout(20_000);
  page.on("console", (message) => message.type() === "error" && problems.push(message.text()));
  page.on("pageerror", (error) => problems.push(error.message));
  page.on("dialog", (dialog) => problems.push(`a script has run: ${dialog.message()}`));
  page.on("request", (request) => isOwn(request.url()) || problems.push(`asks another host: ${request.url()}`));
});

after(async () => {
  await browser.close();
  process.stdin.unref();
});

/** Downloads have blob URLs. */
function isOwn(url: string): boolean {
  return url.startsWith(PAGE) || url.startsWith(`blob:${PAGE}`);
}

/** Have integration/page/browser.py run a command on the cluster, such as `kill n3`, and wait for it. */
export async function control(command: string): Promise<void> {
  console.log(`control ${command}`);
  await once(process.stdin, "data");
}

/** Open a URL and log in with the password "guest". `before` runs while the login form is shown. */
export async function openAndLogIn(address: string, before?: () => Promise<void>, user = "guest"): Promise<void> {
  await page.goto(`${PAGE}${address}`);
  await before?.();
  await page.getByLabel("User name").fill(user);
  await page.getByLabel("Password").fill("guest");
  await page.keyboard.press("Enter");
}

/** Select a preference in the user's menu. */
export async function setPreference(label: string, value: string): Promise<void> {
  await page.locator("button.user").click();
  await page.locator("#user-menu").getByLabel(label).selectOption(value);
  await page.keyboard.press("Escape");
}

export function openTab(name: "Overview" | "Messages" | "Bindings"): Promise<void> {
  return page.getByRole("navigation", { name: "Sections of the queue" }).getByRole("link", { name }).click();
}

export async function logOut(): Promise<void> {
  await page.locator("button.user").click();
  await page.getByRole("button", { name: "Log out" }).click();
}

/** Check the page in light and dark, wide and narrow: axe finds no violation, and nothing overflows. */
export async function checkPage(name: string): Promise<void> {
  for (const { name: variant, colorScheme, width } of VARIANTS) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 900 });
    await page.evaluate(AXE);
    const violations = await page.evaluate<string[]>(
      "axe.run().then(({ violations }) => violations.map(({ id, nodes }) => `${id}: ${nodes.map((each) => each.html)}`))",
    );
    assert.deepEqual(violations, [], `${name}, ${variant}`);
    const isWider = await page.evaluate<boolean>("document.documentElement.scrollWidth > innerWidth");
    assert.equal(isWider, false, `${name} is wider than the window, ${variant}`);
    const rows = await page.locator(".top nav a").evaluateAll((links) => new Set(links.map((link) => link.getBoundingClientRect().top)).size);
    assert.ok(rows <= 1, `the navigation wraps, ${variant}`);
    if (PICTURES) await page.screenshot({ path: join(PICTURES, `${name}-${variant}.png`), fullPage: true });
  }
  await page.setViewportSize({ width: 1200, height: 900 });
}
