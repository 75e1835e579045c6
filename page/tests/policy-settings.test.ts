/** The form of a policy says what people mean, and changes no value that they have not changed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import "./browser-stubs";

const { SETTINGS, settingsFor, takesUnit } = await import("../src/pages/admin/policies/settings");
const { definitionOf, toFieldText, toOtherText } = await import("../src/pages/admin/policies/definition");

const setting = (key: string) => SETTINGS.find((each) => each.key === key)!;
const other = (key: string, text: string) => ({ "other-key-0": key, "other-value-0": text });

test("numbers become numbers, and what is none goes to the node as it is", () => {
  const form = { "max-length": "5", "message-ttl": "1 h", "dead-letter-routing-key": "7", overflow: "" };
  assert.deepEqual(definitionOf(form), { "max-length": 5, "message-ttl": "1 h", "dead-letter-routing-key": "7" });
});

test("true and false become booleans", () => {
  const values = ["true", "false", ""].map((text) => definitionOf({ "message-deduplication": text })["message-deduplication"]);
  assert.deepEqual(values, [true, false, undefined]);
});

test("a field that was not changed keeps its value's spelling", () => {
  assert.deepEqual(definitionOf({ "message-deduplication": "true" }, { "message-deduplication": 1 }), { "message-deduplication": 1 });
});

test("the default exchange has a name in the form only", () => {
  assert.equal(toFieldText(setting("dead-letter-exchange"), ""), "amq.default");
  assert.deepEqual(definitionOf({ "dead-letter-exchange": "amq.default" }), { "dead-letter-exchange": "" });
});

test("every text can be shown and typed", () => {
  for (const key of ["", '""', '"a', " a ", "a\nb", "7"]) {
    const text = toFieldText(setting("dead-letter-routing-key"), key);
    assert.deepEqual(definitionOf({ "x-dead-letter-routing-key": text }, {}, "x-"), { "x-dead-letter-routing-key": key });
  }
});

test("a key without a field of its own keeps its type", () => {
  for (const value of ["all", "", "2", 2, "true", true, null, ["n1", 2], { a: "b" }, "a\nb"]) {
    assert.deepEqual(definitionOf(other("ha-params", toOtherText(value))), { "ha-params": value });
  }
});

test("half a row, and a key that is set twice, are refused", () => {
  assert.throws(() => definitionOf(other("", "5")), /needs a key/);
  assert.throws(() => definitionOf(other("ha-mode", "")), /needs a value/);
  assert.throws(() => definitionOf({ "max-length": "1", ...other("max-length", "2") }), /set twice/);
});

test("durations, sizes and rates take a unit", () => {
  const keys = ["message-ttl", "max-length-bytes", "max-age", "delivery-rate"];
  assert.deepEqual([...keys, "max-length", "order-by", "x"].filter(takesUnit), keys);
});

test("an operator policy has limits only", () => {
  assert.deepEqual(settingsFor("operator-policies", "queues").map(({ key }) => key), [
    "max-length", "max-length-bytes", "overflow", "message-ttl", "expires", "delivery-limit",
    "unlimited-returns", "delayed-retry-type", "delayed-retry-min", "delayed-retry-max",
    "delivery-rate", "max-unacked", "fair-by", "key-delivery-rate", "key-max-unacked", "dedup-window", "dedup-max", "message-deduplication",
    "retain-acked", "retain-acked-bytes",
  ]);
  assert.deepEqual(settingsFor("policies", "exchanges").map(({ key }) => key), [
    "alternate-exchange", "federation-upstream", "federation-upstream-set", "federation-upstream-pattern",
  ]);
});

test("a policy for streams has only what affects them", () => {
  assert.deepEqual(settingsFor("policies", "streams").map(({ key }) => key), ["max-length-bytes", "consumer-timeout", "dedup-window", "dedup-max", "dedup-by", "stuck-after", "colocate", "max-age"]);
  assert.ok(settingsFor("policies", "quorum_queues").every(({ key }) => key !== "max-age"));
});

test("a number of 64 bits is not rounded", () => {
  const digits = "4611686018427387905";
  const definition = definitionOf({ "max-length-bytes": digits, ...other("id", digits) });
  assert.deepEqual(Object.values(definition).map(String), [digits, digits]);
  assert.ok(Object.values(definition).every((each) => typeof each !== "string"));
});
