/** The nodes of the cluster, their moves, and the shards that they hold. */
import type { ClusterOverview } from "../../api/overview";
import { t } from "../../i18n";
import { Shards } from "./shards";
import { Standbys } from "./standbys";
import { Nodes } from "./table";

export function NodesPage({ overview }: { overview: ClusterOverview | null }) {
  if (!overview?.nodes || !overview.status || !overview.cluster) return null;
  const { nodes, status: { shards }, cluster } = overview;
  return (
    <>
      <h1>{t.value.pages.cluster}</h1>
      <Nodes cluster={cluster} nodes={nodes} shards={shards} />
      {cluster.standby && <Standbys site={cluster.standby} />}
      <Shards shards={shards} nodes={nodes} cluster={cluster} />
    </>
  );
}
