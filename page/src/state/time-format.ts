/** Whether times are shown as relative, in local time or in UTC. */
import { effect, signal } from "@preact/signals";

const KEY = "warren.clock";
export const TIME_FORMATS = ["relative", "local", "utc"] as const;
export type TimeFormat = (typeof TIME_FORMATS)[number];

export const timeFormat = signal<TimeFormat>(TIME_FORMATS.find((each) => each === localStorage.getItem(KEY)) ?? "relative");

effect(() => localStorage.setItem(KEY, timeFormat.value));
