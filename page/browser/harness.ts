/**
 * Starts Chromium for a scenario, and checks what must hold for every page.
 *
 * Environment: PAGE, the URL; CHROMIUM, the executable; PICTURES, an optional folder for screenshots.
 */
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { after, before, beforeEach } from "node:test";
import { chromium, type Browser, type Locator, type Page } from "playwright-core";

const { PAGE = "", CHROMIUM = "", PICTURES } = process.env;
const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
/** It only ends a wait that hangs, so it leaves room for a busy machine. */
export const TIMEOUT_MS = 60_000;
/** A consumer is stuck after a minute. */
export const STUCK_TIMEOUT_MS = 60_000 + TIMEOUT_MS;
const ALL_RULES = { resultTypes: ["violations"] };
/** The colour scheme changes nothing that axe's other rules look at. */
const COLOUR_RULES = { ...ALL_RULES, runOnly: ["color-contrast", "link-in-text-block"] };
const VARIANTS = [
  { name: "light", colorScheme: "light", width: 1200, rules: ALL_RULES },
  { name: "dark", colorScheme: "dark", width: 1200, rules: COLOUR_RULES },
  { name: "phone", colorScheme: "light", width: 390, rules: ALL_RULES },
  { name: "phone-dark", colorScheme: "dark", width: 390, rules: COLOUR_RULES },
] as const;

let browser: Browser;
export let page: Page;
let currentTest = "";
const reports = new EventEmitter();
const expected: ((problem: string) => boolean)[] = [];
/** Errors in the console, scripts that have run, and requests to other hosts. Each says when and where it came. */
export const problems: string[] = [];

before(async () => {
  browser = await chromium.launch({
    executablePath: CHROMIUM,
    args: ["--disable-background-networking", "--disable-component-update", "--disable-gpu", "--disable-sync"],
  });
  page = await browser.newPage({ locale: "en" });
  page.setDefaultTimeout(TIMEOUT_MS);
  // For a request that has failed, the text has the status or the network error, and the location is its URL.
  page.on("console", (message) => message.type() === "error" && report(message.text(), message.location().url));
  page.on("pageerror", (error) => report(error.stack?.split("\n", 3).join(" ") || error.message, page.url()));
  page.on("dialog", (dialog) => report(`a script has run: ${dialog.message()}`, page.url()));
  page.on("request", (request) => isOwn(request.url()) || report("asks another host", request.url()));
});

beforeEach(({ name }) => { currentTest = name; });

after(async () => {
  for (const problem of problems) console.log(`problem ${problem}`); // for integration/page/browser.py
  await browser.close();
  process.stdin.unref();
});

function report(what: string, url: string): void {
  const problem = `${what} at ${url.replace(PAGE, "/")} during "${currentTest}"`.replace(/\s+/g, " ");
  if (!expected.some((matches) => matches(problem))) problems.push(problem);
  reports.emit("problem");
}

/**
 * Wait for a request that the test makes fail, and take it out of `problems`. `url` is a part of its URL.
 * So are its repetitions: the page polls while it has no stream.
 */
export async function expectFailedRequest(status: number | `net::${string}`, url: string): Promise<void> {
  const text = typeof status === "number" ? `status of ${status}` : status;
  const matches = (problem: string) => problem.includes(text) && problem.includes(url);
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  while (!problems.some(matches)) await once(reports, "problem", { signal }).catch(() => assert.fail(`no ${text} at ${url}`));
  problems.splice(0, problems.length, ...problems.filter((each) => !matches(each)));
  expected.push(matches);
}

/** Downloads have blob URLs. */
function isOwn(url: string): boolean {
  return url.startsWith(PAGE) || url.startsWith(`blob:${PAGE}`);
}

/** A request beside the page, as a colleague or a script makes it. Returns the parsed body, and throws on an error status. */
export async function api<T = any>(method: string, path: string, body?: unknown): Promise<T> {
  const headers = { authorization: `Basic ${btoa("guest:guest")}`, "content-type": "application/json" };
  const response = await fetch(`${PAGE}api/${path}`, { method, headers, body: body === undefined ? null : JSON.stringify(body) });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${path}: ${response.status} ${text}`);
  return text === "" ? (null as T) : JSON.parse(text);
}

/** Open a view afresh, logged in as guest. */
export async function visit(address: string): Promise<void> {
  if (!page.url().startsWith(PAGE)) return openAndLogIn(address);
  await page.evaluate((url) => history.replaceState(null, "", url), `${PAGE}${address}`);
  await page.reload();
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

/** The number of ready messages on the page of a queue. */
export function ready(): Locator {
  return page.locator("dl.numbers div").filter({ hasText: "Ready" }).locator("dd");
}

export async function logOut(): Promise<void> {
  await page.locator("button.user").click();
  await page.getByRole("button", { name: "Log out" }).click();
}

/** Charts follow the size and the colours in the frame after the change, and are drawn by the end of the next. */
export async function settle(tab = page): Promise<void> {
  await tab.evaluate("new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)))");
}

/** Check the page in light and dark, wide and narrow: axe finds no violation, and nothing overflows. */
export async function checkPage(name: string, tab = page): Promise<void> {
  if (!(await tab.evaluate("'axe' in window"))) await tab.evaluate(AXE);
  for (const { name: variant, colorScheme, width, rules } of VARIANTS) {
    await tab.emulateMedia({ colorScheme });
    await tab.setViewportSize({ width, height: 900 });
    await settle(tab);
    const violations = await tab.evaluate<string[]>(
      `axe.run(${JSON.stringify(rules)}).then(({ violations }) => violations.map(({ id, nodes }) => id + ": " + nodes.map((each) => each.html)))`,
    );
    assert.deepEqual(violations, [], `${name}, ${variant}`);
    const isWider = await tab.evaluate<boolean>("document.documentElement.scrollWidth > innerWidth");
    assert.equal(isWider, false, `${name} is wider than the window, ${variant}`);
    const tops = await tab.locator(".top nav a").evaluateAll((links) => links.map((link) => link.getBoundingClientRect().top));
    assert.ok(new Set(tops).size <= (width < 480 && tops.length >= 6 ? 2 : 1), `the navigation wraps, ${variant}`);
    const isClipped = await tab.locator("nav").evaluateAll((all) => all.some((nav) => nav.scrollWidth > nav.clientWidth));
    assert.equal(isClipped, false, `a tab is clipped, ${variant}`);
    if (PICTURES) await tab.screenshot({ path: join(PICTURES, `${name}-${variant}.png`), fullPage: true });
  }
  await tab.setViewportSize({ width: 1200, height: 900 });
}
