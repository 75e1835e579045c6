/** The nodes' samples of counters become the rates of a chart. */
import "./browser-stubs";
import assert from "node:assert/strict";
import { test } from "node:test";
import { rowsOf, type Sampled } from "../src/api/samples";

/** Five seconds apart, and the newest at `lastS`. */
function details(lastS: number, ...oldestFirst: number[]) {
  return { samples: oldestFirst.reverse().map((sample, index) => ({ sample, timestamp: 1000 * (lastS - 5 * index) })) };
}

const QUEUE = {
  message_stats: { publish_details: details(110, 10, 60, 0), deliver_get_details: details(110, 0, 5, 15) },
  messages_ready_details: details(115, 7, 8, 9),
  messages_unacknowledged_details: details(115, 1, 2, 3),
};

test("rates are never negative, and lengths stand at their own times", () => {
  assert.deepEqual(rowsOf(QUEUE as unknown as Sampled), [[105, 10, 1, 0, 7, 1], [110, 0, 2, 0, 8, 2]]);
});

test("a queue that is down has no lengths, and a stream no past lag", () => {
  const lengthsOf = (sampled: unknown) => rowsOf(sampled as Sampled)[0]?.slice(4);
  assert.deepEqual(lengthsOf({ message_stats: QUEUE.message_stats }), [null, null]);
  assert.deepEqual(lengthsOf({ ...QUEUE, type: "stream" }), [7, null]);
});
