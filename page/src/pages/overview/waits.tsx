/** The latency of all queues together, and the queues in which messages wait the longest. */
import type { Overview } from "../../api/overview";
import { Card } from "../../components/card";
import { LatencyTable } from "../../components/latency-table";
import { QueueLink } from "../../components/queue-link";
import { t } from "../../i18n";
import { latency } from "../../i18n/format";

const ITEMS_MAX = 3;

export function Waits({ overview }: { overview: Overview }) {
  const texts = t.value.latency;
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
      </ul>
    </Card>
  );
}
