/** What the stream polled before a load never replaces what that load got. */
import assert from "node:assert/strict";
import { test } from "node:test";
import "./browser-stubs";

const { request } = await import("../src/api/client");
const { trackedSignal } = await import("../src/api/response-cache");
const { subscribe } = await import("../src/api/subscriptions");

let onStream: (signal: AbortSignal) => void = () => undefined;

/** A node whose stream stays silent. */
globalThis.fetch = async (url, options) => {
  if (!String(url).startsWith("api/watch")) return new Response("{}");
  onStream(options!.signal!);
  return new Promise(() => undefined);
};

async function loadAndSubscribe(): Promise<() => void> {
  const signal = trackedSignal(new AbortController().signal, false);
  await request(["queues"], { signal });
  return subscribe(signal, () => undefined, () => undefined);
}

test("a load after a change, or by the next user, ends the older stream at once", async () => {
  const opened = new Promise<AbortSignal>((resolve) => { onStream = resolve; });
  const unsubscribe = await loadAndSubscribe();
  const stream = await opened;
  unsubscribe();
  const unsubscribeAgain = await loadAndSubscribe();
  assert.equal(stream.aborted, true);
  unsubscribeAgain();
});
