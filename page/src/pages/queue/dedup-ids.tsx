/** The deduplication ids that a queue remembers, and whether their cap has cut their window short. */
import type { Deduplication } from "../../api/queues";
import { Card } from "../../components/card";
import { t } from "../../i18n";
import { count, duration, timestamp } from "../../i18n/format";

export function DedupIds({ of }: { of: Deduplication }) {
  const texts = t.value.dedupIds;
  return (
    <Card title={texts.title}>
      <p>{texts.kept(count(of.ids), count(of.max_ids))} {of.oldest_at_ms !== null && texts.oldest(timestamp(of.oldest_at_ms))}</p>
      {of.evicted_early_at_ms !== null && (
        <p><strong>{texts.early(count(of.evicted_early), timestamp(of.evicted_early_at_ms), duration(of.lasted_ms ?? 0))}</strong></p>
      )}
    </Card>
  );
}
