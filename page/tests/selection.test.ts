/** A deed for many rows is not stopped by one that is refused. */
import assert from "node:assert/strict";
import { test } from "node:test";
import "./browser-stubs";

const { each } = await import("../src/state/selection");

test("the others are done all the same, and each reason is told once", async () => {
  const done: number[] = [];
  const refused = each([1, 2, 3, 4], async (row) => {
    if (row % 2 === 0) throw new Error("It is in use.");
    done.push(row);
  });
  await assert.rejects(refused, { message: "It is in use." });
  assert.deepEqual(done, [1, 3]);
});
