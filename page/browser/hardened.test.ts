/**
 * Every view that a link leads to, behind a proxy with a prefix and after single sign-on.
 * integration/kubernetes/test_hardened.py starts it. TOKEN_FILE is where it leaves the person's token for a command.
 */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import type { Page, Request } from "playwright-core";
import { control, page as plainPage, settle } from "./harness";
import { behaviour, startProvider } from "./provider";

const { PAGE = "", ISSUER = "", CLIENT_SECRET = "", TOKEN_FILE = "" } = process.env;
const TIMEOUT_MS = 60_000;
const POLL_MS = 50;
/** Buttons and forms lead to these, and no link does. */
const UNLINKED = ["#/trace", "#/exchanges/%2F", "#/admin/policies/%2F"];
/** If one of these is not reached, the walk has missed a part of the page. */
const LANDMARKS = [
  "#/queues/%2F/orders/messages", "#/exchanges/%2F/amq.topic", "#/connections/", "#/consumers", "#/links", "#/mqtt/sessions",
  "#/nodes/", "#/audit", "#/log", "#/admin/users/", "#/admin/vhosts/", "#/admin/policies/%2F/short", "#/admin/definitions",
];
/** A view may get its rows from a stream, after all requests are answered. So the walk waits there for this link. */
const AWAITED: Record<string, string> = {
  "#/queues": "#/queues/%2F/orders",
  "#/queues/%2F/orders": "#/queues/%2F/orders/messages",
  "#/exchanges": "#/exchanges/%2F/amq.topic",
  "#/connections": "#/connections/",
  "#/nodes": "#/nodes/",
};

let page: Page;
let stopProvider: () => void;
const faults: string[] = [];
const unanswered = new Set<Request>();

before(async () => {
  // The role `operator` of docs/operations/oauth.md. The live view of a topic exchange needs the third part.
  behaviour.roles = ["rabbitmq.tag:administrator", "rabbitmq.configure:*/*", "rabbitmq.write:*/*/*", "rabbitmq.read:*/*/*"];
  ({ stop: stopProvider } = await startProvider([{ client_id: "warren", client_secret: CLIENT_SECRET, redirect_uris: [PAGE] }]));
});

after(() => stopProvider());

async function open(view: string): Promise<void> {
  await page.goto(`${PAGE}${view}`);
  if (view in AWAITED) await page.locator(`a[href^="${AWAITED[view]}"]`).first().waitFor({ state: "attached" });
  const deadline = Date.now() + TIMEOUT_MS;
  do {
    assert.ok(Date.now() < deadline, `${view} waits for ${[...unanswered].map((request) => request.url())}`);
    await setTimeout(POLL_MS);
    await settle(page);
  } while (unanswered.size > 0);
  assert.notEqual(await page.locator("main").innerText(), "", view);
}

test("a person signs on", async () => {
  const context = await plainPage.context().browser()!.newContext({ locale: "en", ignoreHTTPSErrors: true });
  context.setDefaultTimeout(TIMEOUT_MS);
  page = await context.newPage();
  await page.goto(PAGE);
  await page.getByRole("button", { name: "Log in with single sign-on" }).click();
  await page.getByLabel("Account").fill("anna");
  await page.getByRole("button", { name: "Continue" }).click();
  await page.locator("button.user", { hasText: "anna" }).waitFor();
});

test("each view loads without a failed request, and asks only below the prefix", async () => {
  page.on("pageerror", (error) => faults.push(`${error.message} at ${page.url()}`));
  page.on("request", (request) => {
    unanswered.add(request);
    if (!request.url().startsWith(PAGE) && !request.url().startsWith(ISSUER)) faults.push(`asks ${request.url()}`);
  });
  page.on("requestfailed", (request) => unanswered.delete(request));
  page.on("response", (response) => {
    unanswered.delete(response.request());
    if (response.status() >= 400) faults.push(`${response.status()} for ${response.url()} at ${page.url()}`);
  });
  const views = new Set(["#/", ...UNLINKED]);
  for (const view of views) {
    await open(view);
    if (view === "#/audit") continue; // it also links to what has been deleted
    const links = await page.locator('a[href^="#/"]').evaluateAll((all) => all.map((link) => link.getAttribute("href")!));
    for (const link of links) views.add(link.split("?")[0]!);
  }
  console.log(`${views.size} views`);
  const missed = LANDMARKS.filter((landmark) => ![...views].some((view) => view.startsWith(landmark)));
  assert.deepEqual({ faults, missed }, { faults: [], missed: [] });
});

test("the person's token works for a command", async () => {
  const authorization = await page.evaluate<string>("JSON.parse(sessionStorage.getItem('warren.login')).authorization");
  writeFileSync(TOKEN_FILE, authorization.replace("Bearer ", ""));
  await control("use the token");
});
