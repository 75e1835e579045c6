/** The address of a page can be sent to others, and nothing in it makes the page fail. */
import assert from "node:assert/strict";
import { test } from "node:test";
import "./browser-stubs";

const { filter, parse, to } = await import("../src/state/router");

test("any name comes back from the address in which it stands", () => {
  for (const name of ["orders", "/", "a/b?c#d&e=f", "100%", "비밀 큐", "<script>"]) {
    assert.deepEqual(parse(to(["queues", name], { text: name })), { path: ["queues", name], query: { text: name } });
  }
});

test("a broken address is shown as it is", () => {
  assert.deepEqual(parse("#/queues/%E0%A4%A?x=%zz"), { path: ["queues", "%E0%A4%A"], query: { x: "%zz" } });
});

test("an empty filter does not stand in the address", () => {
  assert.equal(to(["queues"], { name: "", sort: "name" }), "#/queues?sort=name");
});

test("a filter does not lead back from a link that was clicked a moment ago", () => {
  location.hash = "#/overview"; // the browser has not told of it yet
  filter({ last: "3m" });
  assert.equal(location.hash, "#/overview?last=3m");
});
