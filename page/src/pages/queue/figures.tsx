/** The numbers above the tabs of a queue or a stream. */
import { oldestAgeMs, type Queue } from "../../api/queues";
import { Stat } from "../../components/stat";
import { t } from "../../i18n";
import { duration, size, timestamp } from "../../i18n/format";

export function Figures({ queue }: { queue: Queue }) {
  const { overview, streams, replay } = t.value;
  const { stream, retained } = queue;
  const ageMs = oldestAgeMs(queue);
  const when = (atMs: number | null) => (atMs === null ? "" : timestamp(atMs));
  const delayed = Boolean(queue.messages_delayed) && <Stat name={t.value.queue.delayed} value={queue.messages_delayed} />;
  return stream ? (
    <dl class="numbers card long">
      <Stat name={streams.stored} value={queue.messages} />
      {delayed}
      <Stat name={streams.size} value={size(queue.message_bytes ?? 0)} />
      <Stat name={streams.first} value={stream.first_offset ?? "–"} note={when(stream.first_at_ms)} />
      <Stat name={streams.last} value={stream.last_offset ?? "–"} note={when(stream.last_at_ms)} />
      <Stat name={overview.consumers} value={queue.consumers} />
    </dl>
  ) : (
    <dl class="numbers card">
      <Stat name={overview.ready} value={queue.messages_ready} />
      <Stat name={overview.unacked} value={queue.messages_unacknowledged} />
      {delayed}
      <Stat name={t.value.queues.columns.oldest} value={ageMs !== null ? duration(ageMs) : queue.state === "down" ? undefined : "–"} />
      {retained && <Stat name={replay.retained} value={retained.messages} />}
      <Stat name={overview.consumers} value={queue.consumers} />
    </dl>
  );
}
