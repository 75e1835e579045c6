/** People see which shard has a new leader, and who led it before. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { moves, noteLeaders } from "../src/state/leader-changes";

test("a move is shown once a new leader is found, and forgotten later", () => {
  noteLeaders([{ group: 1, leader: "n1" }, { group: 2, leader: "n2" }], 0);
  noteLeaders([{ group: 1, leader: null }, { group: 2, leader: "n2" }], 1000);
  assert.equal(moves.value.size, 0);
  noteLeaders([{ group: 1, leader: "n3" }, { group: 2, leader: "n2" }], 2000);
  assert.deepEqual([...moves.value], [[1, { from: "n1", atMs: 2000 }]]);
  noteLeaders([{ group: 1, leader: "n3" }], 200_000);
  assert.equal(moves.value.size, 0);
});
