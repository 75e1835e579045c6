/** An expired login loses nothing: pending requests are sent when the same user is back. */
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import "./browser-stubs";

const { request } = await import("../src/api/client");
const { isExpired, login, logIn, logOut } = await import("../src/state/session");

const REFUSED = JSON.stringify({ error: "not_authorized", reason: "Login failed" });
let validHeader = "old";
let done: string[] = [];

/** A node that knows one password. */
globalThis.fetch = async (url, options) => {
  const { Authorization: header } = options!.headers as Record<string, string>;
  if (header !== validHeader) return new Response(REFUSED, { status: 401 });
  done.push(`${header} ${options!.method} ${url}`);
  return new Response(null, { status: 204 });
};

beforeEach(() => {
  validHeader = "old";
  done = [];
  logIn({ user: "anna", authorization: "old", tags: [] });
});

function expired(): Promise<void> {
  return new Promise((resolve) => isExpired.subscribe((is) => is && resolve()));
}

test("a change waits for the login, and is made once", async () => {
  validHeader = "new";
  const changes = [request(["a"], { method: "PUT" }), request(["b"], { method: "PUT" })];
  await expired();
  assert.equal(login.value?.user, "anna");
  logIn({ user: "anna", authorization: "new", tags: [] });
  await Promise.all(changes);
  assert.deepEqual(done.sort(), ["new PUT api/a", "new PUT api/b"]);
  assert.equal(isExpired.value, false);
});

test("nothing is done in the name of another user", async () => {
  validHeader = "other";
  const change = assert.rejects(request(["a"], { method: "DELETE" }), /another user/);
  await expired();
  logIn({ user: "bo", authorization: "other", tags: [] });
  await change;
  assert.deepEqual(done, []);
});

test("who logs out ends what waits", async () => {
  validHeader = "new";
  const change = assert.rejects(request(["a"], { method: "DELETE" }));
  await expired();
  logOut();
  await change;
  assert.equal(login.value, null);
});
