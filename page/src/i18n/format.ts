/** Locale-aware formatting of numbers, sizes and times. */
import { timeFormat } from "../state/time-format";
import { language, t } from ".";

const SIZES = ["B", "KiB", "MiB", "GiB", "TiB"];

/** A number that the node could not find out is "?". */
export function count(value: number | undefined): string {
  return value === undefined ? "?" : value.toLocaleString(language.value);
}

/** Messages a second: small rates have a decimal. */
export function formatRate(value: number): string {
  return value.toLocaleString(language.value, { maximumFractionDigits: value < 10 ? 1 : 0 });
}

/** 1 is 100 %. */
export function percent(share: number, maximumFractionDigits = 0): string {
  return share.toLocaleString(language.value, { style: "percent", maximumFractionDigits });
}

export function size(bytes: number): string {
  const unit = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), SIZES.length - 1);
  const value = (bytes / 1024 ** unit).toLocaleString(language.value, { maximumFractionDigits: unit > 0 ? 1 : 0 });
  return `${value} ${SIZES[unit]}`;
}

/** A duration, in its largest unit. */
export function duration(ms: number): string {
  const { days, hours, minutes, seconds } = t.value.durations;
  const s = Math.max(ms, 0) / 1000;
  if (s >= 172_800) return days(count(Math.floor(s / 86_400)));
  if (s >= 7200) return hours(count(Math.floor(s / 3600)));
  if (s >= 120) return minutes(count(Math.floor(s / 60)));
  return seconds(count(Math.floor(s)));
}

/** A duration that can be far below a second, to three digits. It is rounded down, so a percentile stays below the maximum. */
export function latency(ms: number): string {
  const { days, hours, minutes, seconds, milliseconds } = t.value.durations;
  const digits = (value: number) => value.toLocaleString(language.value, { maximumSignificantDigits: 3, roundingMode: "floor" });
  if (ms < 1) return `< ${milliseconds("1")}`;
  if (ms >= 172_800_000) return days(digits(ms / 86_400_000));
  if (ms >= 7_200_000) return hours(digits(ms / 3_600_000));
  if (ms >= 120_000) return minutes(digits(ms / 60_000));
  return ms >= 1000 ? seconds(digits(ms / 1000)) : milliseconds(digits(ms));
}

/** Date and time, local or in UTC as the user prefers. */
export function dateTime(atMs: number): string {
  const isOfThisYear = new Date(atMs).getFullYear() === new Date().getFullYear();
  return formatDate(atMs, { year: isOfThisYear ? undefined : "numeric", ...DAY, ...MINUTE, second: "2-digit" }) + zone();
}

/** A point in time, relative or absolute as the user prefers. */
export function timestamp(atMs: number): string {
  if (timeFormat.value !== "relative") return dateTime(atMs);
  const { ago, ahead, now } = t.value.durations;
  const ms = Date.now() - atMs;
  if (Math.abs(ms) < 1000) return now;
  return ms >= 0 ? ago(duration(ms)) : ahead(duration(-ms));
}

/** With milliseconds, local or in UTC as the user prefers. */
export function timeOfDay(atMs: number): string {
  return formatDate(atMs, { ...MINUTE, second: "2-digit", fractionalSecondDigits: 3 });
}

/** An axis label for a chart that spans `rangeS`. */
export function tick(atMs: number, rangeS: number): string {
  return formatDate(atMs, { ...(rangeS > 86_400 ? DAY : { second: "2-digit" }), ...MINUTE });
}

/** The value of a datetime-local input, local or in UTC as the user prefers, in ms since 1970. */
export function parseDateTime(time: string): number {
  return new Date(timeFormat.value === "utc" ? `${time}Z` : time).getTime();
}

/** The reverse of `parseDateTime`, to the second. Empty for what is no time. */
export function toDateTime(atMs = NaN): string {
  const shifted = new Date(atMs - (timeFormat.value === "utc" ? 0 : new Date(atMs).getTimezoneOffset() * 60_000));
  return Number.isNaN(shifted.getTime()) ? "" : shifted.toISOString().slice(0, 19);
}

/** The suffix for times that are not local. */
export function zone(): string {
  return timeFormat.value === "utc" ? " UTC" : "";
}

const DAY = { month: "short", day: "numeric" } as const;
const MINUTE = { hour: "2-digit", minute: "2-digit" } as const;

function formatDate(atMs: number, parts: Intl.DateTimeFormatOptions): string {
  const timeZone = timeFormat.value === "utc" ? "UTC" : undefined;
  return new Date(atMs).toLocaleString(language.value, { ...parts, timeZone, hourCycle: "h23" });
}

/** The name of a queue or an exchange in a sentence, with its virtual host unless that is the default. */
export function quoted({ vhost, name }: { vhost: string; name: string }): string {
  return vhost === "/" ? `“${name}”` : t.value.inVhost(name, vhost);
}

/** A name, key or pattern with "␣" for each space at either end. A browser shows none there, so "jobs " would pass for "jobs". */
export function withVisibleSpaces(text: string): string {
  const trimmed = text.trim();
  const leading = text.length - text.trimStart().length;
  return ("␣".repeat(leading) + trimmed).padEnd(text.length, "␣");
}
