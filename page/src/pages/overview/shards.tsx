/** The leader and the replicas of each shard, recent leader changes and replication lag. */
import type { NodeRow, Shard } from "../../api/overview";
import { leaderChanges } from "../../state/leader-changes";
import { t } from "../../i18n";
import { count, timestamp } from "../../i18n/format";

export function Shards({ shards, nodes }: { shards: readonly Shard[]; nodes: readonly NodeRow[] }) {
  const texts = t.value.shards;
  const behind = nodes.flatMap((node) => node.behind ?? []).filter(({ lag }) => lag > LAG_NORMAL_MAX);
  return (
    <section class="card" aria-labelledby="shards">
      <h2 id="shards">{texts.title}</h2>
      <p class="hint">{texts.about}</p>
      <ul class="tiles">
        {shards.map((shard) => {
          const change = leaderChanges.value.get(shard.group);
          return (
            <li key={shard.group} class={shard.leader === null ? "bad" : change !== undefined ? "moved" : undefined}>
              <span>{shard.group === 0 ? texts.metadata : texts.name(count(shard.group))}</span>
              <strong>{shard.leader ?? texts.none}</strong>
              <small>{others(shard)}</small>
              <small>{shard.group > 0 && texts.queues(count(shard.queues))}</small>
              {change !== undefined && <small>{texts.before(change.from, timestamp(change.atMs))}</small>}
              {behind.filter(({ group }) => group === shard.group).map(({ node, lag }) => (
                <small key={node} class="down">{texts.behind(node, count(lag))}</small>
              ))}
            </li>
          );
        })}
      </ul>
    </section>
  );
}

/** The followers. A replica that is arriving or leaving is in parentheses; of the metadata, every node has one. */
function others({ group, replicas }: Shard): string {
  const of = (wanted: string) => replicas.filter(({ role }) => role === wanted).map(({ node }) => node);
  return [...of("voter"), ...(group > 0 ? of("learner").map((node) => `(${node})`) : [])].join(", ");
}

/** Under load a follower always lags by some entries. */
const LAG_NORMAL_MAX = 100;
