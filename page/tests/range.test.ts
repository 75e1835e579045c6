/** The time of charts is the same on all pages, and survives whatever stands in the address. */
import assert from "node:assert/strict";
import { test } from "node:test";
import "./browser-stubs";

const { route, linkTo } = await import("../src/state/router");
const { parse, rangeS, DEFAULT_RANGE } = await import("../src/state/range");

test("a range is a number and a unit", () => {
  assert.deepEqual(parse("36h"), { count: 36, unit: "h" });
  for (const text of [undefined, "", "0m", "-1h", "1e9d", "5y", "1000d"]) assert.deepEqual(parse(text), DEFAULT_RANGE);
});

test("links lead on with the same range", () => {
  route.value = { path: [], query: { last: "2d" } };
  assert.equal(rangeS.value, 172_800);
  assert.equal(linkTo(["queues"], { name: "a" }), "#/queues?last=2d&name=a");
  assert.equal(linkTo(["queues"], { last: "" }), "#/queues");
});
