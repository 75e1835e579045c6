/** The first tab of a queue: charts, books, latency, consumers, settings, and last the destructive actions. */
import type { Queue } from "../../api/queues";
import { MessageCharts } from "../../components/chart/message-charts";
import type { History } from "../../state/history";
import { Backlogs } from "./backlogs";
import { QueueBooks } from "./books";
import { Consumers } from "./consumers";
import { DangerZone } from "./danger-zone";
import { DedupIds } from "./dedup-ids";
import { KeySample } from "./key-sample";
import { Keys } from "./keys";
import { QueueLatency } from "./latency";
import { Pause } from "./pause";
import { RetainedMessages } from "./retained";
import { Settings } from "./settings-table";
import { QueueShard } from "./shard";
import { Readers } from "./stream/readers";

export function QueueOverview({ queue, history, onChange }: { queue: Queue; history: History; onChange: () => void }) {
  return (
    <>
      {queue.stream && <Readers queue={queue} />}
      {queue.fairness && <Backlogs queue={queue} fairness={queue.fairness} />}
      <MessageCharts history={history} isStream={queue.type === "stream"} />
      <KeySample queue={queue} />
      <div class="beside">
        {queue.books && <QueueBooks queue={queue} books={queue.books} />}
        {queue.type !== "stream" && <QueueLatency queue={queue} />}
      </div>
      {queue.order && <Keys queue={queue} order={queue.order} />}
      {queue.deduplication && <DedupIds of={queue.deduplication} />}
      {queue.retained && <RetainedMessages queue={queue} retained={queue.retained} onChange={onChange} />}
      <div class="beside">
        <Consumers queue={queue}>{!queue.pause && <Pause queue={queue} onChange={onChange} />}</Consumers>
        <Settings queue={queue} onChange={onChange} />
      </div>
      {!queue.exclusive && <QueueShard queue={queue} />}
      <DangerZone queue={queue} onChange={onChange} />
    </>
  );
}
