/** Charts go back as far as something is known, and have a gap where nothing is. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { History } from "../src/state/history";

test("samples continue the history of the nodes", () => {
  const history = new History();
  assert.equal(history.isOld(100_000), true);
  history.begin([[80, 1, 2], [90, 3, 4]]);
  history.add([5, 6], 93_000);
  assert.deepEqual(history.columns.value, [[80, 90, 93], [1, 3, 5], [2, 4, 6]]);
  assert.equal(history.isOld(100_000), false);
});

test("a period without samples is a gap", () => {
  const history = new History();
  history.add([1], 10_000);
  history.add([2], 500_000);
  assert.deepEqual(history.columns.value, [[10, 11, 500], [1, null, 2]]);
});

test("a page that is open for days keeps its first values, and stays small", () => {
  const history = new History();
  for (let s = 1; s <= 30_000; s += 3) history.add([s], 1000 * s);
  const times = history.columns.value[0]!;
  assert.ok(times.length <= 3600);
  assert.deepEqual([times[0], times.at(-1)], [1, 29_998]);
});
