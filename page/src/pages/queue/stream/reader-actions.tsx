/** Sets or deletes the stored offset of a reader that is not attached. */
import { useState } from "preact/hooks";
import type { Queue } from "../../../api/queues";
import { deleteOffset, storeOffset, type Place, type Reader } from "../../../api/streams";
import { ConfirmButton } from "../../../components/confirm-button";
import { FormDialog } from "../../../components/form-dialog";
import { t } from "../../../i18n";
import { count } from "../../../i18n/format";
import { PlaceField } from "./place-field";

export function ReaderActions({ queue, reader: { name, offset }, onChange }: { queue: Queue; reader: Reader; onChange: () => void }) {
  const { seek, forget } = t.value.streams;
  const [isOpen, setOpen] = useState(false);
  const [place, setPlace] = useState<Place | null>(null);
  return (
    <>
      <button type="button" onClick={() => { setPlace(null); setOpen(true); }}>{seek.name}</button>
      <ConfirmButton name="delete-offset" action={forget.name} question={forget.question(name)} onConfirm={() => deleteOffset(queue, name).then(onChange)} />
      {isOpen && (
        <FormDialog
          name="set-offset"
          title={seek.title(name)}
          about={seek.about(count(offset))}
          action={seek.name}
          onSubmit={place && (() => storeOffset(queue, name, place).then(onChange))}
          onClose={() => setOpen(false)}
        >
          <PlaceField label={seek.at} kinds={["offset", "time", "first", "next"]} value={place} onChange={setPlace} />
        </FormDialog>
      )}
    </>
  );
}
