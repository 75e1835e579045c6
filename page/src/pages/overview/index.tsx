/** The cluster at a glance: first what needs attention, then totals, latency, changes and rates. */
import { OVERVIEW, type ClusterOverview } from "../../api/overview";
import { Stat } from "../../components/stat";
import { linkTo } from "../../state/router";
import { historyFor } from "../../state/history";
import { t } from "../../i18n";
import { Alarms } from "../../components/alarms";
import type { MergedAlarm } from "../../components/alarms/merge";
import { NodeText } from "../../components/node-text";
import { count } from "../../i18n/format";
import { MessageCharts } from "../../components/chart/message-charts";
import { isAdministrator } from "../../state/session";
import { RecentChanges } from "../audit/recent";
import { Attention } from "./attention";
import { UpgradeNote } from "./upgrade";
import { Waits } from "./waits";

export function OverviewPage({ overview, alarms }: { overview: ClusterOverview | null; alarms: readonly MergedAlarm[] | null }) {
  if (overview === null) return null;
  const texts = t.value.overview;
  const { object_totals: totals, queue_totals: messages, nodes, status } = overview;
  return (
    <>
      <h1>{t.value.pages.overview}</h1>
      {alarms !== null && <Alarms alarms={alarms} isExpanded />}
      {status?.warnings.map(({ name, text }) => (
        <p key={name} class="standing-warning" role="note"><strong>{texts.warning}</strong> <NodeText text={text} /></p>
      ))}
      {status?.upgrade && <UpgradeNote of={status.upgrade} />}
      {overview.unreachable_shards && <p class="alarms" role="status">{t.value.shards.unreachable(overview.unreachable_shards.join(", "))}</p>}
      <Attention overview={overview} hasNoAlarms={alarms?.length === 0} />
      <dl class="numbers card">
        <Stat name={texts.ready} value={messages.messages_ready} />
        <Stat name={texts.unacked} value={messages.messages_unacknowledged} />
        {messages.messages_in_streams > 0 && (
          <Stat name={t.value.streams.total} value={messages.messages_in_streams} href={linkTo(["queues"], { only: "stream" })} />
        )}
        <Stat name={texts.queues} value={totals.queues} href={linkTo(["queues"])} />
        <Stat name={texts.consumers} value={totals.consumers} href={linkTo(["consumers"])} />
        <Stat name={texts.connections} value={totals.connections} href={linkTo(["connections"])} />
        <Stat name={texts.channels} value={totals.channels} />
        {nodes !== null && (
          <Stat name={texts.nodes} value={`${count(nodes.filter(({ running }) => running).length)} / ${count(nodes.length)}`} href={linkTo(["nodes"])} />
        )}
      </dl>
      <div class="beside">
        <Waits overview={overview} />
        {isAdministrator() && <RecentChanges filters={{ temporary: "false" }} />}
      </div>
      <MessageCharts history={historyFor(OVERVIEW)} />
    </>
  );
}
