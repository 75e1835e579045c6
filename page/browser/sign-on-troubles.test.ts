/** Single sign-on while tokens expire, a node dies or the provider fails. These tests wait for the real timers. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { control, TIMEOUT_MS } from "./harness";
import { behaviour } from "./provider";
import { BALANCED, context, expectRefusal, page, PAGE, provider, SHORT_LIFE_S, signIn, signOnButton, storedLogin, userButton } from "./sign-on-steps";

async function nextRenewal(): Promise<void> {
  await once(provider, "refresh_token.consumed", { signal: AbortSignal.timeout(TIMEOUT_MS) });
}

/** Through the API, so that a page learns of it only from the node. */
async function declareQueue(name: string): Promise<void> {
  const headers = { authorization: `Basic ${btoa("robot:robot")}` };
  const response = await context.request.put(`${BALANCED}api/queues/%2F/${name}`, { headers, data: { durable: true } });
  assert.equal(response.status(), 201);
}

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
