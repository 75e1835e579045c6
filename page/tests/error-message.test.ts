/** Why something was refused, in the words of the page. */
import assert from "node:assert/strict";
import { test } from "node:test";
import "./browser-stubs";

const { ApiError } = await import("../src/api/client");
const { choose } = await import("../src/i18n");
const { reasonOf } = await import("../src/i18n/error-message");

test("a missing permission is told in the reader's language", () => {
  const refused = new ApiError(401, "Access refused.");
  assert.equal(reasonOf(refused), "You do not have the permission for this.");
  choose("ko");
  assert.equal(reasonOf(refused), "필요한 권한이 없습니다.");
  choose("en");
});

test("what is wrong with a request is told as the node says it", () => {
  assert.equal(reasonOf(new ApiError(400, "invalid pattern")), "invalid pattern");
});
