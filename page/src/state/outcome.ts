/** What the user's last action has done. It is shown until the next one, also when the action's button or page is gone. */
import { signal } from "@preact/signals";

export const outcome = signal<{ text: string; isFailure: boolean } | null>(null);
