/** The joins, drains, rebalances and queue moves in flight, each with its progress and what it waits for. */
import type { Move, QueueMove } from "../../api/cluster";
import { NodeText } from "../../components/node-text";
import { t } from "../../i18n";
import { count, size } from "../../i18n/format";
import { QueueMoveItem } from "./queue-move";

export function Moves({ moves, ofQueues }: { moves: readonly Move[]; ofQueues: readonly QueueMove[] }) {
  const texts = t.value.members;
  if (moves.length + ofQueues.length === 0) return null;
  return (
    <ul class="moves" aria-label={texts.moves}>
      {moves.map(({ kind, node, groups_done: done, groups, copied_bytes: copied, waits_for: reason }) => {
        const title = texts.kinds[kind](node ?? "");
        return (
          <li key={`${kind} ${node}`}>
            <strong><NodeText text={title} /></strong>
            {done !== null && <progress aria-label={title} value={done} max={groups} />}
            {done !== null && <span class="hint">{texts.progress(count(done), count(groups))}</span>}
            {copied !== null && <span class="hint">{texts.copied(size(copied))}</span>}
            {reason !== "" && <p><NodeText text={texts.waits(reason)} /></p>}
          </li>
        );
      })}
      {ofQueues.map((move, index) => <QueueMoveItem key={JSON.stringify([move.vhost, move.queue ?? index])} move={move} />)}
    </ul>
  );
}
