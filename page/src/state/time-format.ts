/** How times are told: how long ago, or by a clock. */
import { effect, signal } from "@preact/signals";

const KEY = "warren.clock";
export const CLOCKS = ["relative", "local", "utc"] as const;
export type Clock = (typeof CLOCKS)[number];

export const clock = signal<Clock>(CLOCKS.find((each) => each === localStorage.getItem(KEY)) ?? "relative");

effect(() => localStorage.setItem(KEY, clock.value));
