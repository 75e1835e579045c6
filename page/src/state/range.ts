/** The time that all charts show, up to now. It stands in the address, like `last=15m`, and goes along to other pages. */
import { computed } from "@preact/signals";
import { address, filter } from "./router";

/** Seconds. */
export const UNITS = { m: 60, h: 3600, d: 86_400 } as const;
export type Unit = keyof typeof UNITS;

export interface Range {
  count: number;
  unit: Unit;
}

export const USUAL: Range = { count: 10, unit: "m" };
export const COUNT_MAX = 999;

export const range = computed<Range>(() => parse(address.value.query["last"]));
export const rangeS = computed(() => range.value.count * UNITS[range.value.unit]);

/** Whatever stands in the address, charts show something. */
export function parse(text = ""): Range {
  const [, count, unit] = /^([1-9][0-9]{0,2})([mhd])$/.exec(text) ?? [];
  return count === undefined ? USUAL : { count: Number(count), unit: unit as Unit };
}

export function choose({ count, unit }: Range): void {
  const isUsual = count === USUAL.count && unit === USUAL.unit;
  filter({ last: isUsual ? "" : `${count}${unit}` });
}
