/** Which tab of a queue's page a URL opens. */
import assert from "node:assert/strict";
import { test } from "node:test";
import "./browser-stubs";

const { tabOf } = await import("../src/pages/queue/tab");
const { parse } = await import("../src/state/router");

const tabAt = (rest: string) => tabOf(parse(`#/queues/%2F/messages${rest}`));

test("the path names the tab, and an unknown one is the overview", () => {
  assert.deepEqual(["", "/messages", "/bindings?text=a", "/nothing"].map(tabAt), ["overview", "messages", "bindings", "overview"]);
});

test("without a tab, the filters decide", () => {
  assert.deepEqual(["?text=cup", "?state=held", "?binding=a", "?last=1h"].map(tabAt), ["messages", "messages", "bindings", "overview"]);
});
