/** What can be done with several queues at once. It asks first, with the number of the messages that would be lost. */
import { deleteQueue, purgeQueue, type Queue } from "../../api/queues";
import { Careful } from "../../components/confirm-button";
import { Selected } from "../../components/bulk-actions";
import { each } from "../../state/selection";
import { t } from "../../i18n";
import { count } from "../../i18n/format";

const DEEDS = { purge: purgeQueue, delete: deleteQueue };

export function SelectedQueues({ queues, onDone }: { queues: readonly Queue[]; onDone: () => void }) {
  const texts = t.value.danger;
  const ready = sum(queues.map((queue) => queue.messages_ready));
  const lost = { purge: ready, delete: ready + sum(queues.map((queue) => queue.messages_unacknowledged)) };
  const [first] = queues;
  return (
    <Selected number={queues.length}>
      {(["purge", "delete"] as const).map((deed) => (
        <Careful
          key={deed}
          deed={texts[deed].name}
          question={queues.length === 1 && first !== undefined
            ? texts[deed].question(first.name, count(lost[deed]))
            : t.value.select[deed](count(queues.length), count(lost[deed]))}
          onYes={() => each(queues, ({ vhost, name }) => DEEDS[deed](vhost, name)).finally(onDone)}
        />
      ))}
    </Selected>
  );
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((all, number) => all + number, 0);
}
