/** What the user's last action has done. It is shown until the next one, also when the action's button or page is gone. */
import { signal } from "@preact/signals";

export const outcome = signal<{ text: string; isFailure: boolean } | null>(null);

/** Tell what an action on several things has done, and which of them it has failed for. */
export function showOutcome(done: string, failures: readonly string[]): void {
  outcome.value = { text: [done, ...failures].join(" "), isFailure: failures.length > 0 };
}
