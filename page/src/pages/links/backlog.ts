/** Says which messages the deletion of some links would destroy. */
import type { Link } from "../../api/links";
import { t } from "../../i18n";
import { count } from "../../i18n/format";

export function describeLoss(links: readonly Link[]): string {
  const texts = t.value.links.loss;
  if (links.every(({ buffers }) => buffers.length === 0)) return texts.none;
  const { waiting, uncounted } = backlogOf(links);
  return uncounted.size > 0 ? texts.uncounted(count(waiting), [...uncounted].join(", ")) : texts.counted(count(waiting));
}

/** `uncounted` has the brokers at which an unknown number waits. */
export function backlogOf(links: readonly Link[]): { waiting: number; uncounted: ReadonlySet<string> } {
  let waiting = 0;
  const uncounted = new Set<string>();
  for (const { buffers, lag, state } of links) {
    const known = buffers.reduce((sum, { messages }) => sum + (messages ?? 0), 0);
    const elsewhere = buffers.filter(({ messages }) => messages === null);
    // Only a link that runs knows what waits at another broker.
    waiting += elsewhere.length > 0 ? Math.max(known, lag) : known;
    if (state !== "running") elsewhere.forEach(({ uri }) => uncounted.add(uri));
  }
  return { waiting, uncounted };
}
