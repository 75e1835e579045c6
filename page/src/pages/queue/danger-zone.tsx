/** What cannot be undone. It stands apart, and asks with the name of the queue and the number of its messages. */
import { useState } from "preact/hooks";
import { deleteQueue, purgeQueue, type Queue } from "../../api/queues";
import { ConfirmDialog } from "../../components/confirm-dialog";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { errorMessage } from "../../i18n/error-message";
import { count } from "../../i18n/format";

export function DangerZone({ queue, onChange }: { queue: Queue; onChange: () => void }) {
  const texts = t.value.danger;
  const [confirming, setConfirming] = useState<"purge" | "delete" | null>(null);
  const [error, setError] = useState("");

  async function perform(action: "purge" | "delete") {
    setConfirming(null);
    try {
      await { purge: purgeQueue, delete: deleteQueue }[action](queue.vhost, queue.name);
      setError("");
      if (action === "delete") location.hash = linkTo(["queues"]);
      else onChange();
    } catch (failure) {
      setError(errorMessage(failure as Error));
    }
  }

  const number = { purge: queue.messages_ready, delete: queue.messages };
  return (
    <section class="card danger-zone" aria-labelledby="danger">
      <h2 id="danger">{texts.title}</h2>
      {(["purge", "delete"] as const).map((action) => (
        <div class="row" key={action}>
          <button type="button" class="danger" onClick={() => setConfirming(action)}>{texts[action].name}</button>
          <span class="hint">{texts[action].about}</span>
        </div>
      ))}
      <p role="alert" class="error">{error}</p>
      {confirming !== null && (
        <ConfirmDialog
          text={texts[confirming].question(queue.name, count(number[confirming]))}
          action={texts[confirming].name}
          onConfirm={() => perform(confirming)}
          onCancel={() => setConfirming(null)}
        />
      )}
    </section>
  );
}
