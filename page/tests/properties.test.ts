/** What somebody writes into the form for a message becomes its headers and properties. */
import assert from "node:assert/strict";
import { test } from "node:test";
import "./browser-stubs";

const { parseHeaders, propertiesOf } = await import("../src/components/publish/properties");

test("headers keep the types of JSON, and all else is text", () => {
  const lines = 'customer=anna\n x-delay = 5000 \n\nnote="7"\nsum=a=b\nfast=true\nversion=1.10';
  assert.deepEqual(parseHeaders(lines), {
    customer: "anna", "x-delay": 5000, note: "7", sum: "a=b", fast: true, version: "1.10",
  });
  assert.equal(String(parseHeaders("ids=[1234567890123456789]")["ids"]), "1234567890123456789");
});

test("a line that is no header is refused, and so is a name that comes twice", () => {
  for (const line of ["customer: anna", "customer", "=anna", "query: a=b"]) {
    assert.throws(() => parseHeaders(`kind=1\n${line}`), (error: Error) => error.message.includes(`“${line}”`));
  }
  assert.throws(() => parseHeaders("kind=1\nkind=2"), /“kind” is given twice/);
  assert.deepEqual(parseHeaders("urn:kind=\nat=12: 30"), { "urn:kind": "", at: "12: 30" });
});

test("what is empty is no property, and a message is kept unless somebody says otherwise", () => {
  const form = new FormData();
  for (const [name, value] of [["type", "order"], ["message_id", ""], ["priority", "3"], ["headers", ""]] as const) {
    form.set(name, value);
  }
  assert.deepEqual(propertiesOf(form), { type: "order", delivery_mode: 1, priority: 3 });
  form.set("persistent", "on");
  assert.equal(propertiesOf(form)["delivery_mode"], 2);
});
