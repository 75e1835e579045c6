/** The cluster at a glance: what needs attention, what flows, and which node does what. */
import { OVERVIEW, type Seen } from "../../api/overview";
import { Chart } from "../../components/chart";
import { Number } from "../../components/stat";
import { RangeChoice } from "../../components/range-picker";
import { to } from "../../state/router";
import { historyOf } from "../../state/history";
import { isMonitor } from "../../state/session";
import { t } from "../../i18n";
import { Alarms } from "./alarms";
import { Nodes } from "./nodes";
import { Shards } from "./shards";

export function OverviewPage({ overview }: { overview: Seen | null }) {
  if (overview === null) return null;
  const texts = t.value.overview;
  const { object_totals: things, queue_totals: messages, nodes, status } = overview;
  const history = historyOf(OVERVIEW);
  return (
    <>
      <h1>{t.value.pages.overview}</h1>
      {nodes !== null && <Alarms nodes={nodes} />}
      <dl class="numbers card">
        <Number name={texts.ready} value={messages.messages_ready} />
        <Number name={texts.unacked} value={messages.messages_unacknowledged} />
        <Number name={texts.queues} value={things.queues} href={to(["queues"])} />
        <Number name={texts.consumers} value={things.consumers} />
        <Number name={texts.connections} value={things.connections} href={to(["connections"])} />
        <Number name={texts.channels} value={things.channels} />
      </dl>
      <RangeChoice />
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
