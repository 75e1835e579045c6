/** What a message holds is laid out without changing it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { formatPayload } from "../src/pages/queue/payload";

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
  assert.deepEqual(formatPayload({ payload: "{two cups", payload_encoding: "string" }), { kind: "text", text: "{two cups" });
});

test("binary data is a hex dump", () => {
  const { kind, text } = formatPayload({ payload: btoa("\xff\x00AB"), payload_encoding: "base64" });
  assert.equal(kind, "hex");
  assert.match(text, /^000000 {2}ff 00 41 42 +\.\.AB$/);
});
