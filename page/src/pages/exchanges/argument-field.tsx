/** A field for one argument of a new exchange: a choice, if only a few values make sense. */
import { t } from "../../i18n";
import type { Argument } from "./types";

export function ArgumentField({ argument: { name, isNeeded = false, values } }: { argument: Argument }) {
  return (
    <label>
      {t.value.exchanges.arguments[name]}
      {values === undefined
        ? <input name={name} required={isNeeded} maxLength={255} autocomplete="off" />
        : (
          <select name={name} required={isNeeded}>
            {!isNeeded && <option value="">–</option>}
            {values.map((value) => <option key={value} value={value}>{value}</option>)}
          </select>
        )}
    </label>
  );
}
