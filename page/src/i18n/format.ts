/** Numbers, sizes and times, as people write them in their language. */
import { clock } from "../state/time-format";
import { language, t } from ".";

const SIZES = ["B", "KiB", "MiB", "GiB", "TiB"];

export function count(value: number): string {
  return value.toLocaleString(language.value);
}

/** Messages a second: small rates have a decimal. */
export function perSecond(value: number): string {
  return value.toLocaleString(language.value, { maximumFractionDigits: value < 10 ? 1 : 0 });
}

export function size(bytes: number): string {
  const unit = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), SIZES.length - 1);
  const value = (bytes / 1024 ** unit).toLocaleString(language.value, { maximumFractionDigits: unit > 0 ? 1 : 0 });
  return `${value} ${SIZES[unit]}`;
}

/** How long something takes, in its largest unit. */
export function duration(ms: number): string {
  const { days, hours, minutes, seconds } = t.value.durations;
  const s = Math.max(ms, 0) / 1000;
  if (s >= 172_800) return days(count(Math.floor(s / 86_400)));
  if (s >= 7200) return hours(count(Math.floor(s / 3600)));
  if (s >= 120) return minutes(count(Math.floor(s / 60)));
  return seconds(count(Math.floor(s)));
}

/** A day and a time by the reader's clock. */
export function moment(atMs: number): string {
  const isOfThisYear = new Date(atMs).getFullYear() === new Date().getFullYear();
  return onClock(atMs, { year: isOfThisYear ? undefined : "numeric", ...DAY, ...MINUTE, second: "2-digit" }) + zone();
}

/** When something was or will be, in the way that the reader has chosen. */
export function when(atMs: number): string {
  if (clock.value !== "relative") return moment(atMs);
  const { ago, ahead } = t.value.durations;
  const ms = Date.now() - atMs;
  return ms >= 0 ? ago(duration(ms)) : ahead(duration(-ms));
}

/** A time on the axis of a chart that shows so many seconds. */
export function tick(atMs: number, rangeS: number): string {
  return onClock(atMs, { ...(rangeS > 86_400 ? DAY : { second: "2-digit" }), ...MINUTE });
}

/** The time in a field for a day and a time, as the reader's clock means it, in ms since 1970. */
export function written(time: string): number {
  return new Date(clock.value === "utc" ? `${time}Z` : time).getTime();
}

/** Follows a time that would mean something else by another clock. */
export function zone(): string {
  return clock.value === "utc" ? " UTC" : "";
}

const DAY = { month: "short", day: "numeric" } as const;
const MINUTE = { hour: "2-digit", minute: "2-digit" } as const;

function onClock(atMs: number, parts: Intl.DateTimeFormatOptions): string {
  const timeZone = clock.value === "utc" ? "UTC" : undefined;
  return new Date(atMs).toLocaleString(language.value, { ...parts, timeZone, hourCycle: "h23" });
}
