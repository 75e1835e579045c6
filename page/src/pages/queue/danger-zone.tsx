/** The buttons that purge or delete a queue. */
import type { Queue } from "../../api/queues";
import { ActionButton } from "../../components/action-button";
import { useAccess } from "../../hooks/access";
import { t } from "../../i18n";
import { linkTo } from "../../state/router";
import { allowedRemovals, removeQueues } from "./removal";
import { Truncate } from "./stream/truncate";

export function DangerZone({ queue, onChange }: { queue: Queue; onChange: () => void }) {
  const texts = t.value.danger;
  const allowed = allowedRemovals(useAccess([queue]), queue);
  if (allowed.length === 0) return null;

  async function purge() {
    if (await removeQueues("purge", [queue])) onChange();
  }

  async function remove() {
    if (await removeQueues("delete", [queue])) location.hash = linkTo(["queues"]);
  }

  return (
    <section class="card danger-zone" aria-labelledby="danger">
      <h2 id="danger">{texts.title}</h2>
      {queue.stream && allowed.includes("purge") && <Truncate queue={queue} onChange={onChange} />}
      {allowed.includes("purge") && (
        <div class="row">
          <ActionButton name="purge-queue" class="danger" action={texts.purge.name} onAct={purge} />
          <span class="hint">{queue.stream ? t.value.streams.purge : texts.purge.about}</span>
        </div>
      )}
      {allowed.includes("delete") && (
        <div class="row">
          <ActionButton name="delete-queue" class="danger" action={texts.delete.name} onAct={remove} />
          <span class="hint">{texts.delete.about}</span>
        </div>
      )}
    </section>
  );
}
