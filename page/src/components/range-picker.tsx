/** Selects the time range of all charts. */
import { setRange, COUNT_MAX, range, UNITS, type Unit } from "../state/range";
import { t } from "../i18n";

export function RangePicker() {
  const texts = t.value.range;
  const { count, unit } = range.value;
  return (
    <fieldset class="range">
      <legend>{texts.title}</legend>
      <input
        type="number"
        aria-label={texts.count}
        min={1}
        max={COUNT_MAX}
        value={count}
        onChange={(event) => event.currentTarget.reportValidity() && setRange({ count: event.currentTarget.valueAsNumber, unit })}
      />
      <select
        aria-label={texts.unit}
        value={unit}
        onChange={(event) => setRange({ count, unit: event.currentTarget.value as Unit })}
      >
        {(Object.keys(UNITS) as Unit[]).map((each) => <option key={each} value={each}>{texts.units[each]}</option>)}
      </select>
    </fieldset>
  );
}
