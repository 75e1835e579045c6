/** The latency of a queue. A stuck one delivers nothing and would look fast, so its oldest message stands beside it. */
import { oldestAgeMs, type Queue } from "../../api/queues";
import { Card } from "../../components/card";
import { LatencyTable } from "../../components/latency-table";
import { t } from "../../i18n";
import { duration } from "../../i18n/format";

export function QueueLatency({ queue }: { queue: Queue }) {
  const texts = t.value.latency;
  const ageMs = oldestAgeMs(queue);
  return (
    <Card title={texts.title}>
      <LatencyTable of={queue} />
      {ageMs !== null && <p>{texts.onlyDelivered} <strong>{texts.oldestHere(duration(ageMs))}</strong></p>}
    </Card>
  );
}
