/** The latency of all queues together, and the queues in which messages have waited, or still wait, the longest. */
import type { Overview } from "../../api/overview";
import { loadOldest, oldestAgeMs, scanIntervalMs } from "../../api/queues";
import { Card } from "../../components/card";
import { LatencyTable } from "../../components/latency-table";
import { LoadStatus } from "../../components/load-status";
import { QueueLink } from "../../components/queue-link";
import { t } from "../../i18n";
import { duration, latency } from "../../i18n/format";
import { useLive } from "../../hooks/live";

const ITEMS_MAX = 3;
/** The time of a queue's oldest message is in whole seconds, and the browser's clock may differ. */
const OLD_MS = 10_000;

export function Waits({ overview }: { overview: Overview }) {
  const texts = t.value.latency;
  const live = useLive((signal) => loadOldest(ITEMS_MAX, signal), "", scanIntervalMs(overview.object_totals.queues));
  // As of the answer: the message may have left since.
  const oldest = (live.value?.items ?? []).map((queue) => ({ ...queue, ageMs: oldestAgeMs(queue, live.at) ?? 0 }));
  return (
    <Card title={texts.title}>
      <LatencyTable of={overview} />
      <ul class="plain short waits">
        {overview.longest_waits.slice(0, ITEMS_MAX).map(({ vhost, name, time_in_queue: wait }) => (
          <li key={JSON.stringify([vhost, name])}>
            <span><QueueLink vhost={vhost} name={name} /></span>
            <span class="backlog">{texts.mean(latency(wait.mean_ms))}</span>
          </li>
        ))}
        {oldest.filter(({ ageMs }) => ageMs >= OLD_MS).map(({ vhost, name, ageMs }) => (
          <li key={JSON.stringify([vhost, name, "oldest"])}>
            <span><QueueLink vhost={vhost} name={name} /></span>
            <span class="backlog">{texts.oldest(duration(ageMs))}</span>
          </li>
        ))}
      </ul>
      <LoadStatus of={live} isQuiet />
    </Card>
  );
}
