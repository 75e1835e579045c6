/** One queue: how it is, what is in it, and at the end what could be lost. */
import { useState } from "preact/hooks";
import { loadQueue, type Queue } from "../../api/queues";
import { rate } from "../../api/stats";
import { Bindings } from "../../components/bindings";
import { Chart } from "../../components/chart";
import { Copy } from "../../components/copy";
import { LoadStatus } from "../../components/load-status";
import { Stat } from "../../components/stat";
import { RangePicker } from "../../components/range-picker";
import { historyFor } from "../../state/history";
import { useLive } from "../../state/live";
import { t } from "../../i18n";
import { duration } from "../../i18n/format";
import { Consumers } from "./consumers";
import { DangerZone } from "./danger-zone";
import { Messages } from "./messages";
import { Pause } from "./pause";
import { Settings } from "./settings-table";

export function QueuePage({ vhost, name }: { vhost: string; name: string }) {
  const texts = t.value.overview;
  const history = historyFor(`queue ${JSON.stringify([vhost, name])}`);
  const live = useLive(async (signal) => {
    const details = await loadQueue(vhost, name, signal);
    history.add(valuesOf(details));
    return details;
  }, "");
  const queue = live.value;
  const [purges, setPurges] = useState(0);
  function lost() {
    live.reload();
    setPurges(purges + 1);
  }
  return (
    <>
      <h1>{name} <Copy text={name} /></h1>
      <LoadStatus of={live} />
      {queue !== null && (
        <>
          {queue.pause && (
            <div class="alarms row">
              <span role="status">{t.value.pause.since(queue.pause.by, duration(Date.now() - queue.pause.since_ms))}</span>
              <Pause queue={queue} onChange={live.reload} />
            </div>
          )}
          <dl class="numbers card">
            <Stat name={texts.ready} value={queue.messages_ready} />
            <Stat name={texts.unacked} value={queue.messages_unacknowledged} />
            <Stat name={texts.consumers} value={queue.consumers} />
          </dl>
          {!queue.exclusive && <Messages key={purges} vhost={vhost} name={name} onChange={live.reload} />}
          <RangePicker />
          <div class="beside">
            <Chart
              title={texts.rates}
              history={history}
              lines={[
                { name: texts.publish, column: 1, colour: "a" },
                { name: texts.deliver, column: 2, colour: "b" },
                { name: texts.ack, column: 3, colour: "c" },
              ]}
            />
            <Chart
              title={texts.backlog}
              history={history}
              lines={[
                { name: texts.ready, column: 4, colour: "a" },
                { name: texts.unacked, column: 5, colour: "b" },
              ]}
            />
            <Settings queue={queue} />
            <Consumers vhost={vhost} name={name}>
              {!queue.pause && !queue.exclusive && <Pause queue={queue} onChange={live.reload} />}
            </Consumers>
          </div>
          <Bindings vhost={vhost} of={{ kind: "queue", name }} />
          <DangerZone queue={queue} onChange={lost} />
        </>
      )}
    </>
  );
}

function valuesOf({ message_stats: stats, ...queue }: Queue): number[] {
  const rates = [rate(stats, "publish"), rate(stats, "deliver_get"), rate(stats, "ack")];
  return [...rates, queue.messages_ready, queue.messages_unacknowledged];
}
