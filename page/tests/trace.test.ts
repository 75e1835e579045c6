/** A flood of losses in one queue does not hide those of another. */
import "./browser-stubs";
import assert from "node:assert/strict";
import { test } from "node:test";
import { newestOfEachKind, type TraceEvent } from "../src/api/trace";
import { latency } from "../src/i18n/format";

test("each place and reason keeps its newest loss, and an exchange is not the queue of its name", () => {
  const loss = (at_ms: number, queue: string | null, event: string) => ({ at_ms, vhost: "/", queue, exchange: "a", event }) as TraceEvent;
  const losses = [loss(5, "a", "refused"), loss(4, "a", "refused"), loss(3, "b", "refused"), loss(2, "a", "expired"), loss(1, null, "refused")];
  assert.deepEqual(newestOfEachKind(losses).map(({ at_ms }) => at_ms), [5, 3, 2, 1]);
  assert.deepEqual(newestOfEachKind(losses, 2), losses);
});

test("a latency is rounded down to three digits, in the unit that fits", () => {
  assert.deepEqual([0.2, 3.14, 184, 999, 2540, 179_000].map(latency), ["< 1 ms", "3.14 ms", "184 ms", "999 ms", "2.54 s", "2.98 min"]);
});
