/** A queue on its way to another shard: its progress, what it waits for, and a way to cancel. */
import { cancelMove, type QueueMove } from "../../api/cluster";
import { ConfirmButton } from "../../components/confirm-button";
import { NodeText } from "../../components/node-text";
import { QueueLink } from "../../components/queue-link";
import { isAdministrator } from "../../state/session";
import { t } from "../../i18n";
import { size } from "../../i18n/format";

export function QueueMoveItem({ move }: { move: QueueMove }) {
  const { queueMove: texts, copied, waits } = t.value.members;
  const { vhost, queue, percent } = move;
  const isNamed = vhost !== null && queue !== null;
  return (
    <li>
      <strong>{isNamed ? <QueueLink vhost={vhost} name={queue} /> : texts.unnamed}</strong>
      <span>{texts.way(move.from_shard, move.to_shard)}, {texts.reasons[move.reason] ?? move.reason}</span>
      <progress aria-label={queue ?? texts.unnamed} value={percent ?? 0} max={100} />
      {percent !== null && <span class="hint">{percent}%, {copied(size(move.copied_bytes ?? 0))}</span>}
      {texts.states[move.state] && <span class="hint">{texts.states[move.state]}</span>}
      {isNamed && isAdministrator() && (
        <ConfirmButton
          name="stop-move"
          action={texts.stop}
          label={texts.stopOf(queue)}
          question={texts.stopQuestion(queue, vhost)}
          onConfirm={() => cancelMove(vhost, queue)}
          isPlain
        />
      )}
      {move.waits_for !== "" && <p><NodeText text={waits(move.waits_for)} /></p>}
    </li>
  );
}
