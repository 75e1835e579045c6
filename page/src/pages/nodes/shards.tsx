/** The shards as tiles, and how many of them lack a replica or a leader. */
import type { Cluster } from "../../api/cluster";
import type { NodeRow, Shard } from "../../api/overview";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { lacksReplica, replicasWanted } from "./replicas";
import { ShardTile } from "./shard-tile";

/** Under load a follower always lags by some entries. */
const LAG_NORMAL_MAX = 100;

export function Shards({ shards, nodes, cluster }: { shards: readonly Shard[]; nodes: readonly NodeRow[]; cluster: Cluster }) {
  const texts = t.value.shards;
  const behind = nodes.flatMap((node) => node.behind ?? []).filter(({ lag }) => lag > LAG_NORMAL_MAX);
  const wanted = replicasWanted(cluster, nodes);
  const ofQueues = shards.filter(({ group }) => group > 0);
  const lacking = ofQueues.filter((shard) => lacksReplica(shard, wanted)).length;
  const leaderless = ofQueues.filter(({ leader }) => leader === null).length;
  return (
    <section class="card" aria-labelledby="shards">
      <div class="title">
        <h2 id="shards">{texts.title}</h2>
        <span role="status" class="badges">
          {leaderless > 0 && <span class="badge bad">{texts.leaderless(count(leaderless))}</span>}{" "}
          {lacking > 0 && <span class="badge warn">{texts.lacking(count(lacking), count(ofQueues.length))}</span>}
          {lacking + leaderless === 0 && <span class="good">{texts.complete}</span>}
        </span>
      </div>
      <p class="hint">{texts.about}</p>
      <ul class="tiles">
        {shards.map((shard) => (
          <ShardTile key={shard.group} shard={shard} wanted={wanted} behind={behind.filter(({ group }) => group === shard.group)} />
        ))}
      </ul>
    </section>
  );
}
