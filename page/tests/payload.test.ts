/** What a message holds is laid out without changing it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { deathOf, formatPayload, idOf } from "../src/components/payload";

test("JSON has a line for each member, and keeps large numbers and texts as they are", () => {
  const payload = '{"id":12345678901234567890,"a":[],"b":[1,{"c":"x, \\"y\\": {"}]}';
  const shown = formatPayload({ payload, payload_encoding: "string" });
  assert.equal(shown.kind, "JSON");
  assert.equal(shown.text, `{
  "id": 12345678901234567890,
  "a": [],
  "b": [
    1,
    {
      "c": "x, \\"y\\": {"
    }
  ]
}`);
});

test("what only looks like JSON is a text", () => {
  assert.deepEqual(formatPayload({ payload: "{two cups", payload_encoding: "string" }), { kind: "text", text: "{two cups", preview: "{two cups" });
});

test("binary data is a hex dump", () => {
  const { kind, text } = formatPayload({ payload: btoa("\xff\x00AB"), payload_encoding: "base64" });
  assert.equal(kind, "hex");
  assert.match(text, /^000000 {2}ff 00 41 42 +\.\.AB$/);
});

test("control characters in text are escaped, but not tabs and line breaks", () => {
  const { kind, text, preview } = formatPayload({ payload: "\x1b[31mtwo\tred\r\ncups \u202eend", payload_encoding: "string" });
  assert.equal(kind, "text");
  assert.equal(text, "\\x1b[31mtwo\tred\r\ncups \\u202eend");
  assert.equal(preview, text);
});

test("valid UTF-8 with a NUL or many control characters is a hex dump of its bytes", () => {
  const format = (payload: string) => formatPayload({ payload, payload_encoding: "string" });
  assert.match(format("a café for two\0").text, /^000000 {2}61 20 63 61 66 c3 a9 .* a caf\.\. for two\.$/);
  assert.deepEqual([format("\x08\x01\x12\x03cup").kind, format("\x08\x01\x12\x03cup").preview], ["hex", "08 01 12 03 63 75 70"]);
  assert.equal(format("\0".repeat(17)).preview, `${"00 ".repeat(16)}…`);
  assert.equal(format("").kind, "text");
});

test("a dead letter tells its last death, and a forged header tells nothing", () => {
  const deaths = [{ reason: "expired", queue: "retry", count: 2, time: 7 }, { reason: "rejected", queue: "work" }];
  assert.deepEqual(deathOf({ headers: { "x-death": deaths } }), { reason: "expired", queue: "retry", count: 2, atMs: 7000 });
  for (const forged of [undefined, "text", [], [null], [3], [{ reason: {} }]]) assert.equal(deathOf({ headers: { "x-death": forged } }), null);
});

test("the id of a message is its own, or else its correlation id", () => {
  assert.deepEqual([{ message_id: 0, correlation_id: "b" }, { message_id: "", correlation_id: "b" }, {}].map(idOf), ["0", "b", ""]);
});
