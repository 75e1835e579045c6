/** Which node leads which shard, and how far the copies are. A failover can be watched here. */
import type { NodeRow, Shard } from "../../api/overview";
import { moves } from "../../state/leader-changes";
import { t } from "../../i18n";
import { count, when } from "../../i18n/format";

export function Shards({ shards, nodes }: { shards: readonly Shard[]; nodes: readonly NodeRow[] }) {
  const texts = t.value.shards;
  const behind = nodes.flatMap((node) => node.behind ?? []).filter(({ lag }) => lag > LAG_USUAL);
  return (
    <section class="card" aria-labelledby="shards">
      <h2 id="shards">{texts.title}</h2>
      <p class="hint">{texts.about}</p>
      <ul class="tiles">
        {shards.map((shard) => {
          const move = moves.value.get(shard.group);
          return (
            <li key={shard.group} class={shard.leader === null ? "bad" : move !== undefined ? "moved" : undefined}>
              <span>{shard.group === 0 ? texts.metadata : texts.name(count(shard.group))}</span>
              <strong>{shard.leader ?? texts.none}</strong>
              <small>{shard.group > 0 && texts.queues(count(shard.queues))}</small>
              {move !== undefined && <small>{texts.before(move.from, when(move.atMs))}</small>}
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

/** A copy under load is always some entries behind. */
const LAG_USUAL = 100;
