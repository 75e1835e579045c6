/**
 * Starts a real provider for the scenarios of single sign-on, and gives each of their tests a browser without a login.
 *
 * BALANCED is the page under a prefix of nginx, before three nodes without passwords. Their client has a secret.
 * PAGE is a single node that also takes passwords. Its client is public, and has the settings that RabbitMQ's keys give.
 */
import assert from "node:assert/strict";
import { after, afterEach, before, beforeEach } from "node:test";
import type Provider from "oidc-provider";
import type { BrowserContext, Page } from "playwright-core";
import { page as plainPage, TIMEOUT_MS } from "./harness";
import { resetBehaviour, startProvider } from "./provider";

export const { PAGE = "", BALANCED = "", ISSUER = "", CLIENT_SECRET = "" } = process.env;
export const SHORT_LIFE_S = 4;

export let provider: Provider;
let stopProvider: () => void;
export let context: BrowserContext;
export let page: Page;
let faults: string[];

before(async () => {
  ({ provider, stop: stopProvider } = await startProvider([
    { client_id: "confidential", client_secret: CLIENT_SECRET, redirect_uris: [BALANCED], post_logout_redirect_uris: [BALANCED] },
    { client_id: "public", token_endpoint_auth_method: "none", redirect_uris: [`${PAGE}js/oidc-oauth/login-callback.html`], post_logout_redirect_uris: [PAGE] },
  ]));
});

after(() => stopProvider());

beforeEach(async () => {
  resetBehaviour();
  faults = [];
  context = await plainPage.context().browser()!.newContext({ locale: "en", ignoreHTTPSErrors: true });
  context.setDefaultTimeout(TIMEOUT_MS);
  context.on("weberror", (error) => faults.push(error.error().message));
  context.on("console", (message) => message.text().includes("Content Security Policy") && faults.push(message.text()));
  page = await context.newPage();
});

afterEach(async () => {
  await context.close();
  assert.deepEqual(faults, []);
});

export const signOnButton = (tab = page) => tab.getByRole("button", { name: "Log in with single sign-on" });
export const userButton = (tab = page) => tab.locator("button.user", { hasText: "anna" });

export async function signIn(url: string, account = "anna"): Promise<void> {
  await page.goto(url);
  await signOnButton().click();
  await page.getByLabel("Account").fill(account);
  await page.getByRole("button", { name: "Continue" }).click();
}

export async function expectRefusal(text: RegExp): Promise<void> {
  await page.getByRole("alert").filter({ hasText: text }).waitFor();
  assert.equal(await page.evaluate("sessionStorage.length"), 0);
  assert.equal(new URL(page.url()).search, "");
}

export function storedLogin(tab = page): Promise<{ authorization: string; grant: { refreshToken: string } }> {
  return tab.evaluate("JSON.parse(sessionStorage.getItem('warren.login'))");
}
