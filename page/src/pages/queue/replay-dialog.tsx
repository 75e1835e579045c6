/** Asks for the period to replay, and counts its messages. Only those are replayed. */
import { useState } from "preact/hooks";
import type { Queue } from "../../api/queues";
import { countRetained, replay } from "../../api/replay";
import { CountPreview } from "../../components/count-preview";
import { FormDialog } from "../../components/form-dialog";
import { TimeField } from "../../components/time-field";
import { useCounted } from "../../hooks/counted";
import { t } from "../../i18n";
import { duration } from "../../i18n/format";

const AGES_MS = [15, 60, 6 * 60, 24 * 60].map((minutes) => minutes * 60_000);

export function ReplayDialog({ queue, onDone, onClose }: { queue: Queue; onDone: () => void; onClose: () => void }) {
  const texts = t.value.replay;
  const [since, setSince] = useState<number>();
  const [until, setUntil] = useState<number>();
  const [nonce] = useState(Math.random);
  const wanted = since === undefined ? null : { since_ms: since, ...(until !== undefined && { until_ms: until }) };
  const counted = useCounted(wanted, (period, signal) => countRetained(queue, period, signal));
  const plan = counted.value;

  function chooseLast(ageMs: number) {
    setSince(Math.floor((Date.now() - ageMs) / 1000) * 1000);
    setUntil(undefined);
  }

  return (
    <FormDialog
      name="replay"
      title={texts.question(queue.name)}
      about={texts.warning}
      action={texts.start}
      onSubmit={plan?.count ? () => replay(queue, plan.period, `${nonce} ${JSON.stringify(plan.period)}`).then(onDone) : null}
      onClose={onClose}
    >
      <div class="chips">
        {AGES_MS.map((ageMs) => <button key={ageMs} type="button" onClick={() => chooseLast(ageMs)}>{texts.last(duration(ageMs))}</button>)}
      </div>
      <div class="pair">
        <TimeField label={texts.since} value={since} onChange={setSince} />
        <TimeField label={texts.until} value={until} onChange={setUntil} />
      </div>
      {wanted && <CountPreview of={counted} text={texts.count} />}
    </FormDialog>
  );
}
