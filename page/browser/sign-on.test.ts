/**
 * Single sign-on against a real provider.
 *
 * BALANCED is the page under a prefix of nginx, before three nodes without passwords. Their client has a secret.
 * PAGE is a single node that also takes passwords. Its client is public, and has the settings that RabbitMQ's keys give.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, afterEach, before, beforeEach, test } from "node:test";
import type Provider from "oidc-provider";
import type { BrowserContext, Page } from "playwright-core";
import { checkPage, control, page as plainPage } from "./harness";
import { behaviour, resetBehaviour, startProvider } from "./provider";

const { PAGE = "", BALANCED = "", ISSUER = "", CLIENT_SECRET = "" } = process.env;
const SHORT_LIFE_S = 4;
const TIMEOUT_MS = 45_000;

let provider: Provider;
let stopProvider: () => void;
let context: BrowserContext;
let page: Page;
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

const signOnButton = (tab = page) => tab.getByRole("button", { name: "Log in with single sign-on" });
const userButton = (tab = page) => tab.locator("button.user", { hasText: "anna" });

async function signIn(url: string, account = "anna"): Promise<void> {
  await page.goto(url);
  await signOnButton().click();
  await page.getByLabel("Account").fill(account);
  await page.getByRole("button", { name: "Continue" }).click();
}

async function expectRefusal(text: RegExp): Promise<void> {
  await page.getByRole("alert").filter({ hasText: text }).waitFor();
  assert.equal(await page.evaluate("sessionStorage.length"), 0);
  assert.equal(new URL(page.url()).search, "");
}

async function nextRenewal(): Promise<void> {
  await once(provider, "refresh_token.consumed", { signal: AbortSignal.timeout(TIMEOUT_MS) });
}

function storedLogin(tab = page): Promise<{ authorization: string; grant: { refreshToken: string } }> {
  return tab.evaluate("JSON.parse(sessionStorage.getItem('warren.login'))");
}

/** Through the API, so that a page learns of it only from the node. */
async function declareQueue(name: string): Promise<void> {
  const headers = { authorization: `Basic ${btoa("robot:robot")}` };
  const response = await context.request.put(`${BALANCED}api/queues/%2F/${name}`, { headers, data: { durable: true } });
  assert.equal(response.status(), 201);
}

/** Change what the provider sends back to the page. */
async function changeAnswer(name: string, value: string): Promise<void> {
  await page.addInitScript(([name, value]) => {
    const url = new URL(location.href);
    if (!url.searchParams.has("code")) return;
    url.searchParams.set(name!, value!);
    history.replaceState(null, "", url);
  }, [name, value]);
}

test("a deep link leads through the provider to its view, and the audit trail names the person", async () => {
  const answers: Promise<string>[] = [];
  context.on("response", (response) => response.url().includes("/sso/") && answers.push(response.text().catch(() => "")));
  await page.goto(BALANCED);
  await signOnButton().waitFor();
  assert.equal(await page.getByLabel("Password").count(), 0);
  await checkPage("sign-on", page);
  const link = `${BALANCED}#/admin/vhosts?text=a%2Fb`;
  await signIn(link);
  await page.getByText("New virtual host").first().click();
  assert.equal(page.url(), link);
  await page.getByLabel("Name", { exact: true }).fill("cups");
  await page.getByRole("button", { name: "Add virtual host" }).click();
  await page.getByRole("heading", { name: "cups" }).waitFor();
  await page.goto(`${BALANCED}#/audit`);
  await page.reload();
  await page.locator("ol.audit summary").filter({ hasText: "cups" }).getByText("anna", { exact: true }).first().waitFor();
  const seen = [...(await Promise.all(answers)), await (await context.request.get(`${BALANCED}sso/settings`)).text()].join();
  assert.ok(seen.includes("access_token") && !seen.includes(CLIENT_SECRET));
  assert.doesNotMatch(await page.evaluate<string>("JSON.stringify(localStorage)"), /Bearer|Token/);
});

test("tabs share a login, renew it in turn, keep their streams, and outlive a node", async () => {
  behaviour.lifeS = SHORT_LIFE_S;
  const reuses: unknown[] = [];
  provider.on("grant.error", (_context, error) => reuses.push(error));
  await signIn(`${BALANCED}#/queues`);
  await userButton().waitFor();
  const tabs = [page, await context.newPage(), await context.newPage()];
  for (const tab of tabs.slice(1)) await tab.goto(`${BALANCED}#/queues`);
  for (const tab of tabs) await userButton(tab).waitFor();
  // Until the token with which the streams have begun has expired.
  const { authorization } = await storedLogin();
  while ((await context.request.get(`${BALANCED}api/whoami`, { headers: { authorization } })).ok()) await nextRenewal();
  await declareQueue("renewed");
  for (const tab of tabs) await tab.getByRole("link", { name: "renewed" }).waitFor();
  // A node that dies while it relays a renewal loses the new refresh token. So the kill comes between two renewals.
  behaviour.lifeS = 3600;
  // Not a string, which the page's content security policy would refuse from the second poll on.
  const hasLongLife = () => JSON.parse(sessionStorage.getItem("warren.login")!).grant.renewsAt > Date.now() + 60_000;
  for (const tab of tabs) await tab.waitForFunction(hasLongLife, null, { polling: 100 });
  await control("kill");
  await tabs.shift()!.close();
  // The computer has slept for two hours. A stream that connects again may be the first to notice.
  await tabs[0]!.route("**/sso/token", async (route) => { await tabs[0]!.evaluate("window.isAwake = true"); await route.continue(); });
  const renewal = nextRenewal();
  await tabs[0]!.evaluate("{ const now = Date.now; Date.now = () => now() + (window.isAwake ? 0 : 7_200_000); }");
  await Promise.all([renewal, tabs[0]!.goto(`${BALANCED}#/exchanges`)]);
  await tabs[0]!.goto(`${BALANCED}#/queues`);
  await declareQueue("survived");
  for (const tab of tabs) await tab.getByRole("link", { name: "survived" }).waitFor();
  assert.deepEqual(reuses, []);
});

test("a logout ends the login in each tab and at the provider", async () => {
  await signIn(BALANCED);
  await userButton().waitFor();
  const { grant } = await storedLogin();
  const other = await context.newPage();
  await other.goto(BALANCED);
  await userButton(other).click();
  await other.getByRole("button", { name: "Log out" }).click();
  await signOnButton().waitFor();
  await other.getByRole("button", { name: "End the session" }).waitFor();
  const reuse = await context.request.post(`${BALANCED}sso/token`, { form: { grant_type: "refresh_token", refresh_token: grant.refreshToken } });
  assert.match(await reuse.text(), /invalid_grant/);
  await other.getByRole("button", { name: "End the session" }).click();
  await signOnButton(other).click();
  await other.getByLabel("Account").waitFor();
});

test("a public client works with RabbitMQ's redirect URI, beside passwords", async () => {
  await page.goto(PAGE);
  await page.getByLabel("Password").waitFor();
  await checkPage("sign-on-or-password", page);
  behaviour.lifeS = SHORT_LIFE_S;
  await signIn(`${PAGE}#/exchanges`);
  await page.getByRole("link", { name: "Admin", exact: true }).waitFor();
  assert.equal(page.url(), `${PAGE}#/exchanges`);
  behaviour.roles = ["rabbitmq.tag:management", "rabbitmq.read:*/*"];
  await page.getByRole("link", { name: "Admin", exact: true }).waitFor({ state: "detached" });
  await userButton().waitFor();
});

test("a login outlasts an outage of the provider, but not the end of its grant", async () => {
  behaviour.lifeS = SHORT_LIFE_S;
  await signIn(PAGE);
  await userButton().waitFor();
  behaviour.isDown = true;
  await page.getByText("/token answers 503").first().waitFor();
  behaviour.isDown = false;
  await page.getByText("/token answers 503").first().waitFor({ state: "detached" });
  const [token] = await once(provider, "refresh_token.saved");
  await (await provider.Grant.find(token.grantId))!.destroy();
  await page.getByText("Your session has expired.").waitFor();
  await signOnButton().click();
  await userButton().waitFor();
});

test("a provider that hangs ends a login with its cause, and the next one works", async () => {
  behaviour.hangsAt = "/token";
  await signIn(PAGE);
  await page.getByText("Loading …").waitFor();
  await expectRefusal(/\/token does not answer in \d+ s/);
  behaviour.hangsAt = "";
  await signOnButton().click();
  await userButton().waitFor();
});

test("while a provider hangs at a renewal the page says that it is stale, and then goes on", async () => {
  behaviour.lifeS = SHORT_LIFE_S;
  await signIn(PAGE);
  await page.getByRole("heading", { name: "Overview" }).waitFor();
  behaviour.hangsAt = "/token";
  const notice = page.locator(".page-status .stale");
  await notice.getByText(/^Last updated .*\/token does not answer/).waitFor();
  behaviour.hangsAt = "";
  await notice.waitFor({ state: "detached" });
  await userButton().waitFor();
});

test("without a refresh token, the page says what to change", async () => {
  Object.assign(behaviour, { lifeS: SHORT_LIFE_S, hasRefreshTokens: false });
  await signIn(PAGE);
  await expectRefusal(/sso_scopes has offline_access/);
});

test("a wrong state is refused", async () => {
  await changeAnswer("state", "other");
  await signIn(PAGE);
  await expectRefusal(/not for a login that this tab has begun/);
});

test("an answer that nobody has asked for is refused", async () => {
  await page.goto(`${PAGE}?code=1&state=2`);
  await expectRefusal(/not for a login that this tab has begun/);
});

test("an answer of another issuer is refused", async () => {
  await changeAnswer("iss", "https://other.example");
  await signIn(PAGE);
  await expectRefusal(new RegExp(`does not come from the issuer ${ISSUER}`));
});

for (const [claim, text] of [["iss", /does not come from the issuer/], ["aud", /"aud"/], ["nonce", /"nonce"/]] as const) {
  test(`an ID token with a wrong ${claim} is refused`, async () => {
    await page.route("**/sso/token", async (route) => {
      const tokens = await (await route.fetch()).json();
      const [header, payload, signature] = tokens.id_token.split(".");
      const claims = { ...JSON.parse(Buffer.from(payload, "base64url").toString()), [claim]: "other" };
      await route.fulfill({ json: { ...tokens, id_token: [header, Buffer.from(JSON.stringify(claims)).toString("base64url"), signature].join(".") } });
    });
    await signIn(PAGE);
    await expectRefusal(text);
  });
}

for (const [name, change, text] of [
  ["for another audience", { audience: "billing" }, /for another service: see oauth_resource_server_id/],
  ["of another issuer", { issuer: "https://other.example" }, /another issuer, 'https:\/\/other.example': see oauth_token_issuers/],
  ["that is opaque", { format: "opaque" }, /no signed JWT/],
  ["without a tag", { roles: ["rabbitmq.read:*/*"] }, /needs a scope such as rabbitmq.tag:management/],
] as const) {
  test(`an access token ${name} is refused`, async () => {
    Object.assign(behaviour, change);
    await signIn(PAGE);
    await expectRefusal(text);
  });
}

test("the provider's refusal is shown", async () => {
  await signIn(PAGE, "");
  await expectRefusal(/access_denied: no account/);
  await checkPage("sign-on-refused", page);
});
