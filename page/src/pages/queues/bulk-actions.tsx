/** Purges or deletes the selected queues. The confirmation gives the number of messages that would be lost. */
import { deleteQueue, purgeQueue, type Queue } from "../../api/queues";
import { ConfirmButton } from "../../components/confirm-button";
import { BulkActions } from "../../components/bulk-actions";
import { applyToAll } from "../../state/selection";
import { t } from "../../i18n";
import { count } from "../../i18n/format";

const ACTIONS = { purge: purgeQueue, delete: deleteQueue };

export function QueueBulkActions({ queues, onDone }: { queues: readonly Queue[]; onDone: () => void }) {
  const texts = t.value.danger;
  const ready = sum(queues.map((queue) => queue.messages_ready));
  const lost = { purge: ready, delete: ready + sum(queues.map((queue) => queue.messages_unacknowledged)) };
  const [first] = queues;
  return (
    <BulkActions number={queues.length}>
      {(["purge", "delete"] as const).map((action) => (
        <ConfirmButton
          key={action}
          action={texts[action].name}
          question={queues.length === 1 && first !== undefined
            ? texts[action].question(first.name, count(lost[action]))
            : t.value.select[action](count(queues.length), count(lost[action]))}
          onConfirm={() => applyToAll(queues, ({ vhost, name }) => ACTIONS[action](vhost, name)).finally(onDone)}
        />
      ))}
    </BulkActions>
  );
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((all, number) => all + number, 0);
}
