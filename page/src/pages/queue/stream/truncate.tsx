/** Deletes the oldest messages of a stream. The dialog says how many they are, and no later one goes with them. */
import { useState } from "preact/hooks";
import type { Queue } from "../../../api/queues";
import { planTruncation, truncate, type Place, type Truncation } from "../../../api/streams";
import { CountPreview } from "../../../components/count-preview";
import { FormDialog } from "../../../components/form-dialog";
import { useCounted } from "../../../hooks/counted";
import { t } from "../../../i18n";
import { count } from "../../../i18n/format";
import { PlaceField } from "./place-field";

export function Truncate({ queue, onChange }: { queue: Queue; onChange: () => void }) {
  const texts = t.value.streams.truncate;
  const [isOpen, setOpen] = useState(false);
  const [place, setPlace] = useState<Place | null>(null);
  const counted = useCounted(isOpen ? place : null, async (before, signal) => {
    const plan = await planTruncation(queue, before, signal);
    if (plan.beforeOffset > plan.end) throw new Error(texts.beyondEnd(count(plan.end)));
    return plan;
  });
  const plan = counted.value;

  async function submit({ beforeOffset }: Truncation) {
    const deleted = await truncate(queue, beforeOffset);
    onChange();
    return t.value.messageActions.done.delete(count(deleted));
  }

  return (
    <div class="row">
      <button type="button" class="danger" onClick={() => { setPlace(null); setOpen(true); }}>{texts.name}</button>
      <span class="hint">{texts.about}</span>
      {isOpen && (
        <FormDialog
          name="truncate-stream"
          title={texts.title(queue.name)}
          about={texts.warning}
          action={texts.name}
          isDestructive
          onSubmit={plan && (() => submit(plan))}
          onClose={() => setOpen(false)}
        >
          <PlaceField label={texts.before} kinds={["offset", "time"]} value={place} onChange={setPlace} />
          {place && <CountPreview of={counted} text={texts.lost} />}
        </FormDialog>
      )}
    </div>
  );
}
