/** The cluster at a glance: alarms, totals, rates, nodes and shard leaders. */
import { OVERVIEW, type ClusterOverview } from "../../api/overview";
import { Stat } from "../../components/stat";
import { linkTo } from "../../state/router";
import { historyFor } from "../../state/history";
import { isMonitor } from "../../state/session";
import { t } from "../../i18n";
import { Alarms } from "./alarms";
import { Nodes } from "./nodes";
import { Shards } from "./shards";
import { MessageCharts } from "../../components/chart/message-charts";

export function OverviewPage({ overview }: { overview: ClusterOverview | null }) {
  if (overview === null) return null;
  const texts = t.value.overview;
  const { object_totals: totals, queue_totals: messages, nodes, status, cluster } = overview;
  // A node that joins or leaves is unreachable for a moment.
  const isExpected = (node: string) => cluster?.members.some(({ name, state }) => name === node && state === "active");
  return (
    <>
      <h1>{t.value.pages.overview}</h1>
      {nodes !== null && <Alarms nodes={nodes.filter(({ name, running }) => running || isExpected(name))} />}
      {status?.warnings?.map(({ name, text }) => (
        <p key={name} class="standing-warning" role="note"><strong>{texts.warning}</strong> {text}</p>
      ))}
      {overview.unreachable_shards && <p class="alarms" role="status">{t.value.shards.unreachable(overview.unreachable_shards.join(", "))}</p>}
      <dl class="numbers card">
        <Stat name={texts.ready} value={messages.messages_ready} />
        <Stat name={texts.unacked} value={messages.messages_unacknowledged} />
        <Stat name={texts.queues} value={totals.queues} href={linkTo(["queues"])} />
        <Stat name={texts.consumers} value={totals.consumers} />
        <Stat name={texts.connections} value={totals.connections} href={linkTo(["connections"])} />
        <Stat name={texts.channels} value={totals.channels} />
      </dl>
      <MessageCharts history={historyFor(OVERVIEW)} isSeeded={isMonitor()} />
      {nodes !== null && cluster !== null && <Nodes cluster={cluster} nodes={nodes} shards={status?.shards ?? []} />}
      {status !== null && <Shards shards={status.shards} nodes={nodes ?? []} />}
    </>
  );
}
