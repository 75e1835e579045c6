/** Purges or deletes those of the selected queues for which the user has the permission. */
import type { Queue } from "../../api/queues";
import { ActionButton } from "../../components/action-button";
import { BulkActions } from "../../components/bulk-actions";
import type { Selection } from "../../hooks/selection";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { removeQueues, type RemovalKind } from "../queue/removal";

/** A row keeps what the user may do with it, because the permissions are known only for the page in view. */
export interface QueueRow extends Queue {
  allowed: readonly RemovalKind[];
}

export function QueueBulkActions({ selection, onDone }: { selection: Selection<QueueRow>; onDone: () => void }) {
  const { rows } = selection;
  const rowsFor = (kind: RemovalKind) => rows.filter(({ allowed }) => allowed.includes(kind));

  function buttonFor(kind: RemovalKind) {
    const queues = rowsFor(kind);
    const share = queues.length < rows.length ? ` (${t.value.found(count(queues.length), count(rows.length))})` : "";
    async function onAct() {
      if (await removeQueues(kind, queues) === null) return;
      if (kind === "delete") selection.select(queues, false);
      onDone();
    }
    return { class: "danger", action: t.value.danger[kind].name + share, onAct };
  }

  return (
    <BulkActions selection={selection}>
      {rowsFor("purge").length > 0 && <ActionButton name="purge-queues" {...buttonFor("purge")} />}
      {rowsFor("delete").length > 0 && <ActionButton name="delete-queues" {...buttonFor("delete")} />}
    </BulkActions>
  );
}
