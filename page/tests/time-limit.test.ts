/** A request may take long while its node lives, and no longer. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { withTimeLimit, type LifeCheck } from "../src/api/time-limit";

const HOUR_MS = 3_600_000;

/** After how many seconds a request that never ends is given up. */
async function secondsUntilAbort({ mock }: TestContext, isAlive: LifeCheck): Promise<number> {
  mock.timers.enable({ apis: ["setTimeout"] });
  let limit!: AbortSignal;
  void withTimeLimit(HOUR_MS, isAlive, (signal) => new Promise(() => { limit = signal; }));
  let seconds = 0;
  for (; !limit.aborted; seconds += 10) {
    mock.timers.tick(10_000);
    await new Promise(setImmediate);
  }
  assert.equal(limit.reason.name, "TimeoutError");
  return seconds;
}

test("a node that lives has the whole time", async (context) => {
  assert.equal(await secondsUntilAbort(context, async () => true), 3600);
});

test("a node that hangs has twenty seconds", async (context) => {
  assert.equal(await secondsUntilAbort(context, () => new Promise(() => undefined)), 20);
});

test("so has one that is unreachable", async (context) => {
  assert.equal(await secondsUntilAbort(context, async () => false), 20);
});
