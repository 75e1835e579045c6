/** The section about the cluster itself, for the monitoring tag. */
import type { ClusterOverview } from "../api/overview";
import { Tabs } from "../components/tabs";
import { t } from "../i18n";
import { linkTo } from "../state/router";
import { isAdministrator, isMonitor } from "../state/session";
import { AuditPage } from "./audit";
import { LogPage } from "./log";
import { NodePage } from "./node";
import { NodesPage } from "./nodes";

export const CLUSTER_TABS = ["nodes", "audit", "log"] as const;

interface Props {
  tab: (typeof CLUSTER_TABS)[number];
  /** In the tab of the nodes: the one to show. */
  node: string | undefined;
  overview: ClusterOverview | null;
}

export function ClusterPage({ tab, node, overview }: Props) {
  if (tab === "audit" && !isAdministrator()) return <p class="stale">{t.value.audit.closed}</p>;
  if (!isMonitor()) return <p class="stale">{t.value.log.closed}</p>;
  const tabs = CLUSTER_TABS.filter((id) => id !== "audit" || isAdministrator()).map((id) => ({ id, name: t.value[id].title, href: linkTo([id]) }));
  return (
    <>
      <Tabs label={t.value.pages.cluster} current={tab} tabs={tabs} />
      {tab === "nodes" && (node === undefined ? <NodesPage overview={overview} /> : <NodePage name={node} overview={overview} />)}
      {tab === "audit" && <AuditPage />}
      {tab === "log" && <LogPage />}
    </>
  );
}
