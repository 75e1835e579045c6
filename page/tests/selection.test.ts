/** A bulk action continues after a failure. */
import assert from "node:assert/strict";
import { test } from "node:test";
import "./browser-stubs";

const { applyToAll } = await import("../src/hooks/selection");

test("the other rows are processed, and each error is reported once, with its rows", async () => {
  const applied = await applyToAll([1, 2, 3, 4], String, async (row) => {
    if (row % 2 === 0) throw new Error("It is in use.");
    return row;
  });
  assert.deepEqual(applied, { results: [1, 3], failures: ["2, 4: It is in use."] });
});
