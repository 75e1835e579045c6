/** A bulk action continues after a failure. */
import assert from "node:assert/strict";
import { test } from "node:test";
import "./browser-stubs";

const { applyToAll } = await import("../src/hooks/selection");

test("the other rows are processed, and each error is reported once", async () => {
  const done: number[] = [];
  const failure = applyToAll([1, 2, 3, 4], async (row) => {
    if (row % 2 === 0) throw new Error("It is in use.");
    done.push(row);
  });
  await assert.rejects(failure, { message: "It is in use." });
  assert.deepEqual(done, [1, 3]);
});
