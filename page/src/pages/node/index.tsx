/** One node: its state, its memory, its disk and its scrub. Any node can serve it. */
import type { ClusterOverview } from "../../api/overview";
import { NodeText } from "../../components/node-text";
import { t } from "../../i18n";
import { linkTo } from "../../state/router";
import { isAdministrator } from "../../state/session";
import { DrainButton } from "../nodes/drain-button";
import { Moves } from "../nodes/moves";
import { MemberState, placeOf } from "../nodes/state";
import { Disk } from "./disk";
import { NodeFigures } from "./figures";
import { Memory } from "./memory";
import { LastScrub } from "./scrub";

/** `name`: of a node, or of one of its processes. */
export function NodePage({ name, overview }: { name: string; overview: ClusterOverview | null }) {
  if (!overview?.nodes || !overview.status || !overview.cluster) return null;
  const texts = t.value.node;
  const { cluster, nodes, status } = overview;
  const member = cluster.members.find((each) => [each, ...each.processes].some((one) => one.name === name));
  if (member === undefined) {
    const hasLeft = cluster.removed.some((each) => each.name === name);
    return <><h1>{name}</h1><p class="standing-warning" role="status">{hasLeft ? texts.removed : texts.unknown}</p></>;
  }
  const node = nodes.find((each) => each.name === member.name) ?? { name: member.name, running: false };
  const version = node.applications?.find((each) => each.name === "warren")?.version;
  const servesPage = node.name === cluster.node;
  const about = [version && `Warren ${version}`, placeOf(member), servesPage && texts.servesPage].filter(Boolean);
  return (
    <div key={node.name} class="node-view">
      <h1>{node.name}</h1>
      <div class="row">
        <span><MemberState member={member} isRunning={node.running} /></span>
        <span class="hint">{about.join(" · ")}</span>
        {node.running && <a href={linkTo(["log"], { node: node.name })}>{texts.log}</a>}
        {isAdministrator() && cluster.members.length > 1 && <DrainButton member={member} servesPage={servesPage} />}
      </div>
      {member.note !== "" && <p class="hint">{node.name} <NodeText text={member.note} />.</p>}
      <Moves moves={cluster.moves.filter((move) => move.node === node.name)} ofQueues={[]} />
      {!node.running && <p class="stale" role="status">{texts.down}</p>}
      <NodeFigures node={node} shards={status.shards} />
      <div class="beside">
        {node.running && <Memory node={node} />}
        <div>
          <Disk node={node} />
          {node.running && <LastScrub node={node.name} />}
        </div>
      </div>
    </div>
  );
}
