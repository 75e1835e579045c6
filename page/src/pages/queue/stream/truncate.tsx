/** Deletes the oldest messages of a stream. The dialog says how many they are. */
import { useState } from "preact/hooks";
import type { Queue } from "../../../api/queues";
import { countBefore, truncate, type Place } from "../../../api/streams";
import { CountPreview } from "../../../components/count-preview";
import { FormDialog } from "../../../components/form-dialog";
import { t } from "../../../i18n";
import { PlaceField } from "./place-field";

export function Truncate({ queue, onChange }: { queue: Queue; onChange: () => void }) {
  const texts = t.value.streams.truncate;
  const [isOpen, setOpen] = useState(false);
  const [place, setPlace] = useState<Place | null>(null);
  return (
    <div class="row">
      <button type="button" class="danger" onClick={() => { setPlace(null); setOpen(true); }}>{texts.name}</button>
      <span class="hint">{texts.about}</span>
      {isOpen && (
        <FormDialog
          title={texts.title(queue.name)}
          about={texts.warning}
          action={texts.name}
          isDestructive
          onSubmit={place && (() => truncate(queue, place).then(onChange))}
          onClose={() => setOpen(false)}
        >
          <PlaceField label={texts.before} kinds={["offset", "time"]} value={place} onChange={setPlace} />
          {place && <CountPreview key={JSON.stringify(place)} load={(signal) => countBefore(queue, place, signal)} text={texts.lost} />}
        </FormDialog>
      )}
    </div>
  );
}
