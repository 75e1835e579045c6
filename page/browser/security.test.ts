/** A login that ends, and what other sites can do with the browser of an administrator: nothing. */
import assert from "node:assert/strict";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { checkPage, page } from "./harness";

const { PAGE = "" } = process.env;
const GUEST = { username: "guest", password: "guest" };

async function requestAsGuest(method: string, path: string, body?: unknown): Promise<Response> {
  const authorization = `Basic ${btoa(`${GUEST.username}:${GUEST.password}`)}`;
  const json = typeof body === "string" ? body : JSON.stringify(body) ?? null;
  return fetch(`${PAGE}api/${path}`, { method, headers: { authorization }, body: json });
}

function setPassword(password: string): Promise<Response> {
  return requestAsGuest("PUT", "users/anna", { password, tags: "administrator" });
}

async function logIn(password: string): Promise<void> {
  await page.getByLabel("Password", { exact: true }).first().fill(password);
  await page.keyboard.press("Enter");
}

test("what somebody has typed and sent outlives the login", async () => {
  await setPassword("old");
  await page.goto(`${PAGE}#/admin/vhosts`);
  await page.getByLabel("User name").fill("anna");
  await logIn("old");
  await page.getByText("New virtual host").first().click();
  const name = page.getByLabel("Name", { exact: true });
  await name.fill("cups");
  // The password changes while the request is on its way. Otherwise the page may notice it before the click.
  await page.route("**/api/vhosts/cups", async (route) => { await setPassword("new"); await route.continue(); }, { times: 1 });
  await page.getByRole("button", { name: "Add virtual host" }).click();
  await page.getByText("Your session has expired.").waitFor();
  assert.equal(await name.isVisible(), false);
  await checkPage("login-again");
  assert.equal(await page.getByLabel("User name").inputValue(), "anna");
  await logIn("new");
  // The virtual host is added without another click.
  await page.getByRole("heading", { name: "cups" }).waitFor();
});

test("there is no cookie that could be stolen", async () => {
  assert.deepEqual(await page.context().cookies(), []);
});

/** A browser that knows the password for the API, because somebody has once opened it there, and a page of another site. */
async function visit(html: string) {
  const site = createServer((_, answer) => answer.setHeader("Content-Type", "text/html").end(html));
  await new Promise<void>((resolve) => site.listen(0, "127.0.0.1", resolve));
  const context = await page.context().browser()!.newContext({ httpCredentials: GUEST });
  const victim = await context.newPage();
  assert.equal((await victim.goto(`${PAGE}api/whoami`))?.status(), 200);
  await victim.goto(`http://localhost:${(site.address() as AddressInfo).port}/`);
  return { victim, leave: async () => { await context.close(); site.close(); } };
}

test("a form of another site changes nothing", async () => {
  // As text, the form sends JSON that the API would take from anybody else.
  const body = '{"users":["bo"],"x":"="}';
  const [name, value] = body.split("=");
  await requestAsGuest("PUT", "users/bo", { password: "x", tags: "" });
  const { victim, leave } = await visit(`
    <form method="post" enctype="text/plain" action="${PAGE}api/users/bulk-delete">
      <input name='${name}' value='${value}'><button>Win a prize</button>
    </form>`);
  await victim.getByRole("button").click();
  await victim.getByText("a page of another site may not change anything here").waitFor();
  assert.equal((await requestAsGuest("GET", "users/bo")).status, 200);
  assert.equal((await requestAsGuest("POST", "users/bulk-delete", body)).status, 204);
  assert.equal((await requestAsGuest("GET", "users/bo")).status, 404);
  await leave();
});

test("a script of another site reads nothing", async () => {
  const { victim, leave } = await visit("<p>Welcome</p>");
  const read = victim.evaluate((url) => fetch(url, { credentials: "include" }).then((answer) => answer.text()), `${PAGE}api/users`);
  await assert.rejects(read, /Failed to fetch/);
  await leave();
});

test("another site cannot show the page in a frame, and have people click in it", async () => {
  const { victim, leave } = await visit(`<iframe src="${PAGE}"></iframe>`);
  const [, frame] = victim.frames();
  await frame!.waitForURL(/^chrome-error:/);
  await leave();
});
