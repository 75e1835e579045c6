/** A sentence gets a link where it names a node, and nowhere else. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { splitAtNames } from "../src/state/node-names";

const found = (text: string, ...names: string[]) => splitAtNames(text, names).filter((_, index) => index % 2 === 1);

test("a name is found as a word, also before a process's number", () => {
  assert.deepEqual(found("n1, (n10) and n1+2 are down: start n10.", "n1", "n10"), ["n1", "n10", "n1", "n10"]);
});

test("an address, a queue's name and a longer word are no node", () => {
  assert.deepEqual(found("queue 'n1' at n1:7672, n1.example.org, n1-b or sn1", "n1"), []);
});

test("a name is no pattern", () => {
  assert.deepEqual(found("a.b-1 and axb-1", "a.b-1"), ["a.b-1"]);
  assert.deepEqual(splitAtNames("n1", []), ["n1"]);
});
