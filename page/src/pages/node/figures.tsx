/** The numbers of a node. Of one that is down, the others know only its shards. */
import type { NodeRow, Shard } from "../../api/overview";
import { Stat } from "../../components/stat";
import { t } from "../../i18n";
import { duration, percent } from "../../i18n/format";

export function NodeFigures({ node, shards }: { node: NodeRow; shards: readonly Shard[] }) {
  const texts = t.value.nodes;
  const { name } = node;
  const ofQueues = shards.filter(({ group }) => group > 0);
  return (
    <dl class="numbers card">
      <Stat name={t.value.node.replicas} value={ofQueues.filter(({ replicas }) => replicas.some((each) => each.node === name)).length} />
      <Stat name={texts.leads} value={ofQueues.filter(({ leader }) => leader === name).length} />
      {node.running && <Stat name={texts.connections} value={node.sockets_used} />}
      {node.cpu_ms_details && <Stat name={texts.processor} value={percent(node.cpu_ms_details.rate / 1000)} />}
      {node.loop_busy !== undefined && <Stat name={texts.loop} value={percent(node.loop_busy)} />}
      {node.uptime !== undefined && <Stat name={texts.uptime} value={duration(node.uptime)} />}
    </dl>
  );
}
