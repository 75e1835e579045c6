/** What cannot be undone. It stands apart, and asks with the name of the queue and the number of its messages. */
import { useState } from "preact/hooks";
import { deleteQueue, purgeQueue, type Queue } from "../../api/queues";
import { Question } from "../../components/confirm-dialog";
import { to } from "../../state/router";
import { t } from "../../i18n";
import { reasonOf } from "../../i18n/error-message";
import { count } from "../../i18n/format";

export function Danger({ queue, onChange }: { queue: Queue; onChange: () => void }) {
  const texts = t.value.danger;
  const [asked, setAsked] = useState<"purge" | "delete" | null>(null);
  const [error, setError] = useState("");

  async function carryOut(deed: "purge" | "delete") {
    setAsked(null);
    try {
      await { purge: purgeQueue, delete: deleteQueue }[deed](queue.vhost, queue.name);
      setError("");
      if (deed === "delete") location.hash = to(["queues"]);
      else onChange();
    } catch (refused) {
      setError(reasonOf(refused as Error));
    }
  }

  const number = { purge: queue.messages_ready, delete: queue.messages };
  return (
    <section class="card apart" aria-labelledby="danger">
      <h2 id="danger">{texts.title}</h2>
      {(["purge", "delete"] as const).map((deed) => (
        <div class="row" key={deed}>
          <button type="button" class="danger" onClick={() => setAsked(deed)}>{texts[deed].name}</button>
          <span class="hint">{texts[deed].about}</span>
        </div>
      ))}
      <p role="alert" class="error">{error}</p>
      {asked !== null && (
        <Question
          text={texts[asked].question(queue.name, count(number[asked]))}
          deed={texts[asked].name}
          onYes={() => carryOut(asked)}
          onNo={() => setAsked(null)}
        />
      )}
    </section>
  );
}
