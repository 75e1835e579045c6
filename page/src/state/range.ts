/** The time range of all charts. It is kept in the URL (`last=15m`) and carries over to other pages. */
import { computed } from "@preact/signals";
import { route, setQuery } from "./router";

/** Seconds. */
export const UNITS = { m: 60, h: 3600, d: 86_400 } as const;
export type Unit = keyof typeof UNITS;

export interface Range {
  count: number;
  unit: Unit;
}

export const DEFAULT_RANGE: Range = { count: 10, unit: "m" };
export const COUNT_MAX = 999;

export const range = computed<Range>(() => parse(route.value.query["last"]));
export const rangeS = computed(() => range.value.count * UNITS[range.value.unit]);

/** Anything invalid gives the default. */
export function parse(text = ""): Range {
  const [, count, unit] = /^([1-9][0-9]{0,2})([mhd])$/.exec(text) ?? [];
  return count === undefined ? DEFAULT_RANGE : { count: Number(count), unit: unit as Unit };
}

export function setRange({ count, unit }: Range): void {
  const isDefault = count === DEFAULT_RANGE.count && unit === DEFAULT_RANGE.unit;
  setQuery({ last: isDefault ? "" : `${count}${unit}` });
}
