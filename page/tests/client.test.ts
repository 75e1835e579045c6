/** Any name can stand in the path of a request. */
import assert from "node:assert/strict";
import { test } from "node:test";
import "./browser-stubs";

const { apiUrl } = await import("../src/api/client");

test("a browser keeps parts that are dots", () => {
  const { href } = new URL(apiUrl(["queues", "/", ".."], { page: 1 }), "http://n1/");
  assert.equal(href, "http://n1/api/queues/%252F/%252E%252E?page=1&encoded=twice");
});

test("all other names are encoded once", () => {
  assert.equal(apiUrl(["queues", "/", "a.b c"]), "api/queues/%2F/a.b%20c");
});
