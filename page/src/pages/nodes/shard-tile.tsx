/** One shard: its leader and its replicas, those that are down, missing or lagging, and a recent change of leader. */
import type { Shard } from "../../api/overview";
import { NodeLink } from "../../components/node-link";
import { NodeText } from "../../components/node-text";
import { leaderChanges } from "../../state/leader-changes";
import { t } from "../../i18n";
import { count, dateTime } from "../../i18n/format";
import { lacksReplica, missingOf } from "./replicas";

interface Props {
  shard: Shard;
  /** The number of replicas that it should have. */
  wanted: number;
  behind: readonly { node: string; lag: number }[];
}

export function ShardTile({ shard, wanted, behind }: Props) {
  const texts = t.value.shards;
  const { group, leader } = shard;
  const change = leaderChanges.value.get(group);
  // Every node has a replica of the metadata, so its learners are nothing to note.
  const replicas = shard.replicas.filter(({ role }) => role !== "learner" || group > 0);
  const followers = replicas.filter(({ role, is_up }) => role !== "leader" && is_up);
  const missing = missingOf(shard, wanted);
  return (
    <li class={leader === null ? "bad" : lacksReplica(shard, wanted) ? "warn" : change && "moved"}>
      <span>{group === 0 ? texts.metadata : texts.name(count(group))}</span>
      <strong>{leader === null ? texts.none : <NodeLink name={leader} />}</strong>
      <small><NodeText text={followers.map(({ node, role }) => (role === "learner" ? `(${node})` : node)).join(", ")} /></small>
      {replicas.filter(({ is_up }) => !is_up).map(({ node }) => <small key={node} class="lacking"><NodeText text={texts.down(node)} /></small>)}
      {missing > 0 && <small class="lacking">{texts.missing(count(missing))}</small>}
      {behind.map(({ node, lag }) => <small key={node} class="lacking"><NodeText text={texts.behind(node, count(lag))} /></small>)}
      <small>{group > 0 && texts.queues(count(shard.queues))}</small>
      {change !== undefined && <small title={dateTime(change.atMs)}><NodeText text={texts.before(change.from)} /></small>}
    </li>
  );
}
