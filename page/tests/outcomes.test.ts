/** A shrink, a scrub or a move is called done only if it is. */
import "./browser-stubs";
import assert from "node:assert/strict";
import { test } from "node:test";
import type { QueueMove } from "../src/api/cluster";
import type { Scrub, Store } from "../src/api/node";
import { en } from "../src/i18n/en";
import { scrubOutcome, shrinkOutcome } from "../src/pages/node/outcomes";
import { moveOutcome } from "../src/pages/queue/shard/outcome";

const STORE: Store = { name: "n1", allocated_bytes: 9, used_bytes: 1, reclaimable_bytes: 5, released_bytes: 0, shrink: "idle", error: null };
const SCRUB: Scrub = { name: "n1", state: "idle", checked_bytes: 8, total_bytes: 8, ended_ms: 1, found: 0, unrepaired: 0, damage: null, error: null };
const MOVE = { from_shard: 1, to_shard: 2, since_ms: 7 } as QueueMove;

test("a shrink that a restart or an error has ended is not done", () => {
  assert.equal(shrinkOutcome(STORE, false, en.node.disk), null);
  assert.equal(shrinkOutcome(STORE, true, en.node.disk)?.text, en.node.disk.interrupted);
  const failed = shrinkOutcome({ ...STORE, shrink: "failed", released_bytes: 3, error: "no holes" }, true, en.node.disk);
  assert.deepEqual(failed, { text: "A shrink cannot finish: no holes.", tone: "error" });
});

test("only a scrub that has ended without damage is good", () => {
  const changes: Partial<Scrub>[] = [{}, { ended_ms: null }, { found: 2 }, { found: 2, unrepaired: 1 }, { state: "failed", error: "n1+2 does not answer" }];
  assert.deepEqual(changes.map((change) => scrubOutcome({ ...SCRUB, ...change }, en.node.scrub).tone), ["good", "", "backlog", "error", "error"]);
  assert.equal(scrubOutcome({ ...SCRUB, state: "running" }, en.node.scrub).text, "Scrubbing: 99%.");
});

test("a move is told by where the queue is", () => {
  const told = (shard: number, givenUpMs = 0) =>
    moveOutcome({ shard, move: null, given_up: { since_ms: givenUpMs, cause: "n2 was late" } }, MOVE, null, en.queueShard)?.text ?? "";
  assert.match(told(2), /has moved from shard 1 to shard 2/);
  assert.match(told(3), /^Another move/);
  assert.match(told(1, 7), /given up, because n2 was late/);
  assert.match(told(1, 6), /cancelled/);
  assert.equal(moveOutcome({ shard: 1, move: MOVE, given_up: null }, MOVE, 1, en.queueShard), null);
});
