/** Single sign-on: logins, a logout, and what is refused. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPage } from "./harness";
import { behaviour } from "./provider";
import { BALANCED, CLIENT_SECRET, context, expectRefusal, ISSUER, page, PAGE, SHORT_LIFE_S, signIn, signOnButton, storedLogin, userButton } from "./sign-on-steps";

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
