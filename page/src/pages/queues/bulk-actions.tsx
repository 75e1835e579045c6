/** Purges or deletes those of the selected queues for which the user has the permission. */
import type { Queue } from "../../api/queues";
import { BulkActions } from "../../components/bulk-actions";
import { ConfirmButton } from "../../components/confirm-button";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import type { Access } from "../../hooks/access";
import { applyToAll } from "../../hooks/selection";
import { DESTRUCTIVE, mayPerform, PERFORM } from "../queue/danger-zone";

export function QueueBulkActions({ queues, access, onDone }: { queues: readonly Queue[]; access: Access; onDone: () => void }) {
  const texts = t.value.danger;
  return (
    <BulkActions number={queues.length}>
      {DESTRUCTIVE.map((action) => {
        const allowed = queues.filter((queue) => mayPerform(access, action, queue));
        const lost = count(allowed.some(({ state }) => state === "down") ? undefined : allowed.reduce(
          (sum, { messages_ready: ready = 0, messages_unacknowledged: unacked = 0 }) => sum + ready + (action === "delete" ? unacked : 0), 0,
        ));
        const [first] = allowed;
        return first !== undefined && (
          <ConfirmButton
            key={action}
            action={texts[action].name + (allowed.length < queues.length ? ` (${t.value.found(count(allowed.length), count(queues.length))})` : "")}
            question={allowed.length === 1 ? texts[action].question(first.name, lost) : t.value.select[action](count(allowed.length), lost)}
            onConfirm={() => applyToAll(allowed, ({ vhost, name }) => PERFORM[action](vhost, name)).finally(onDone)}
          />
        );
      })}
    </BulkActions>
  );
}
