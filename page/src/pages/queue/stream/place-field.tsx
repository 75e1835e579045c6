/** Asks for a place in a stream. */
import { useState } from "preact/hooks";
import type { Place } from "../../../api/streams";
import { TimeField } from "../../../components/time-field";
import { t } from "../../../i18n";

type Kind = "offset" | "time" | "first" | "next";

interface Props {
  label: string;
  kinds: readonly ["offset", ...Kind[]];
  /** null: the input is not complete. */
  value: Place | null;
  onChange: (place: Place | null) => void;
}

export function PlaceField({ label, kinds, value, onChange }: Props) {
  const texts = t.value.streams;
  const [kind, setKind] = useState<Kind>("offset");

  function choose(chosen: Kind) {
    setKind(chosen);
    onChange(chosen === "offset" || chosen === "time" ? null : { offset: chosen });
  }

  return (
    <div class="pair">
      <label>
        {label}
        <select value={kind} onChange={(event) => choose(event.currentTarget.value as Kind)}>
          {kinds.map((each) => <option key={each} value={each}>{texts.places[each]}</option>)}
        </select>
      </label>
      {kind === "offset" && (
        <label>
          {texts.offset}
          <input
            type="number"
            min={0}
            max={Number.MAX_SAFE_INTEGER}
            required
            onInput={({ currentTarget: input }) => onChange(input.validity.valid ? { offset: input.valueAsNumber } : null)}
          />
        </label>
      )}
      {kind === "time" && (
        <TimeField label={texts.time} value={value?.since_ms} onChange={(atMs) => onChange(atMs === undefined ? null : { since_ms: atMs })} />
      )}
    </div>
  );
}
