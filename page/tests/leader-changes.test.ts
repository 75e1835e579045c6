/** People see which shard has a new leader, and who led it before. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { leaderChanges, recordLeaders } from "../src/state/leader-changes";

test("a leader change is recorded, and expires", () => {
  recordLeaders([{ group: 1, leader: "n1" }, { group: 2, leader: "n2" }], 0);
  recordLeaders([{ group: 1, leader: null }, { group: 2, leader: "n2" }], 1000);
  assert.equal(leaderChanges.value.size, 0);
  recordLeaders([{ group: 1, leader: "n3" }, { group: 2, leader: "n2" }], 2000);
  assert.deepEqual([...leaderChanges.value], [[1, { from: "n1", atMs: 2000 }]]);
  recordLeaders([{ group: 1, leader: "n3" }], 200_000);
  assert.equal(leaderChanges.value.size, 0);
});
