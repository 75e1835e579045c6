/** The cluster at a glance: alarms, totals, rates, nodes and shard leaders. */
import { OVERVIEW, type ClusterOverview } from "../../api/overview";
import { Chart } from "../../components/chart";
import { Stat } from "../../components/stat";
import { RangePicker } from "../../components/range-picker";
import { linkTo } from "../../state/router";
import { historyFor } from "../../state/history";
import { isMonitor } from "../../state/session";
import { t } from "../../i18n";
import { Alarms } from "./alarms";
import { Nodes } from "./nodes";
import { Shards } from "./shards";

export function OverviewPage({ overview }: { overview: ClusterOverview | null }) {
  if (overview === null) return null;
  const texts = t.value.overview;
  const { object_totals: totals, queue_totals: messages, nodes, status } = overview;
  const history = historyFor(OVERVIEW);
  return (
    <>
      <h1>{t.value.pages.overview}</h1>
      {nodes !== null && <Alarms nodes={nodes} />}
      <dl class="numbers card">
        <Stat name={texts.ready} value={messages.messages_ready} />
        <Stat name={texts.unacked} value={messages.messages_unacknowledged} />
        <Stat name={texts.queues} value={totals.queues} href={linkTo(["queues"])} />
        <Stat name={texts.consumers} value={totals.consumers} />
        <Stat name={texts.connections} value={totals.connections} href={linkTo(["connections"])} />
        <Stat name={texts.channels} value={totals.channels} />
      </dl>
      <RangePicker />
      <div class="beside">
        <Chart
          title={texts.rates}
          history={history}
          begins={isMonitor() ? texts.begins : texts.beginsHere}
          lines={[
            { name: texts.publish, column: 1, colour: "a" },
            { name: texts.deliver, column: 2, colour: "b" },
            { name: texts.ack, column: 3, colour: "c" },
          ]}
        />
        <Chart
          title={texts.backlog}
          history={history}
          begins={isMonitor() ? texts.begins : texts.beginsHere}
          lines={[
            { name: texts.ready, column: 4, colour: "a" },
            { name: texts.unacked, column: 5, colour: "b" },
          ]}
        />
      </div>
      {nodes !== null && <Nodes nodes={nodes} shards={status?.shards ?? []} />}
      {status !== null && <Shards shards={status.shards} nodes={nodes ?? []} />}
    </>
  );
}
