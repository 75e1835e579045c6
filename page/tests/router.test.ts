/** Routes survive any name, and no URL makes the page fail. */
import assert from "node:assert/strict";
import { test } from "node:test";
import "./browser-stubs";

const { setQuery, parse, linkTo } = await import("../src/state/router");

test("any name survives a round trip through a link", () => {
  for (const name of ["orders", "/", "a/b?c#d&e=f", "100%", "비밀 큐", "<script>"]) {
    assert.deepEqual(parse(linkTo(["queues", name], { text: name })), { path: ["queues", name], query: { text: name } });
  }
});

test("invalid percent-encoding is kept as it is", () => {
  assert.deepEqual(parse("#/queues/%E0%A4%A?x=%zz"), { path: ["queues", "%E0%A4%A"], query: { x: "%zz" } });
});

test("empty parameters are omitted", () => {
  assert.equal(linkTo(["queues"], { name: "", sort: "name" }), "#/queues?sort=name");
});

test("setQuery does not undo a navigation that is in progress", () => {
  location.hash = "#/overview"; // popstate has not fired yet
  setQuery({ last: "3m" });
  assert.equal(location.hash, "#/overview?last=3m");
});
