/** Numbers and times, as people write them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import "./browser-stubs";

const { setLanguage } = await import("../src/i18n");
const { timeFormat } = await import("../src/state/time-format");
const { duration, dateTime, formatRate, size, tick, timestamp, parseDateTime, toDateTime } = await import("../src/i18n/format");

test("a size has the unit that fits", () => {
  assert.deepEqual([0, 1023, 1536, 5 * 2 ** 30].map(size), ["0 B", "1,023 B", "1.5 KiB", "5 GiB"]);
});

test("a small rate has a decimal", () => {
  assert.deepEqual([0, 0.25, 91.4, 12_345].map(formatRate), ["0", "0.3", "91", "12,345"]);
});

test("a duration uses its largest unit, in the user's language", () => {
  assert.deepEqual([900, 90_000, 7_100_000, 90_000_000, 200_000_000].map(duration), ["0 s", "90 s", "118 min", "25 h", "2 days"]);
  setLanguage("ko");
  assert.equal(duration(90_000), "90초");
  setLanguage("en");
});

test("times follow the preferred format, on a 24-hour clock", () => {
  const evening = Date.UTC(new Date().getFullYear(), 2, 9, 18, 5, 7);
  timeFormat.value = "utc";
  assert.deepEqual([timestamp(evening), dateTime(evening), tick(evening, 600)], ["Mar 9, 18:05:07 UTC", "Mar 9, 18:05:07 UTC", "18:05:07"]);
  assert.equal(parseDateTime(`${new Date().getFullYear()}-03-09T18:05:07`), evening);
  timeFormat.value = "local";
  const local = new Date(evening);
  const [hours, minutes] = [local.getHours(), local.getMinutes()].map((part) => String(part).padStart(2, "0"));
  assert.match(timestamp(evening), new RegExp(`^Mar \\d+, ${hours}:${minutes}:07$`));
  assert.equal(dateTime(parseDateTime(`2020-03-09T18:05:07`)), "Mar 9, 2020, 18:05:07");
  timeFormat.value = "relative";
  assert.deepEqual([timestamp(Date.now() - 300_500), timestamp(Date.now() + 7_300_000)], ["5 min ago", "in 2 h"]);
  assert.match(dateTime(evening), /07$/);
});

test("less than a second is no duration", () => {
  assert.equal(timestamp(Date.now() + 500), "just now");
});

test("a time comes back from its input as it was", () => {
  process.env.TZ = "Asia/Seoul";
  const evening = Date.UTC(2020, 2, 9, 18, 5, 7);
  for (const [format, text] of [["utc", "2020-03-09T18:05:07"], ["local", "2020-03-10T03:05:07"]] as const) {
    timeFormat.value = format;
    assert.deepEqual([toDateTime(evening), parseDateTime(text)], [text, evening]);
  }
  assert.deepEqual([undefined, NaN, 1e30].map(toDateTime), ["", "", ""]);
});
