/** The field for one argument of a new exchange; a drop-down if it has fixed values. */
import { t } from "../../i18n";
import type { Argument } from "./types";

export function ArgumentField({ argument: { name, isRequired = false, values } }: { argument: Argument }) {
  return (
    <label>
      {t.value.exchanges.arguments[name]}
      {values === undefined
        ? <input name={name} required={isRequired} maxLength={255} autocomplete="off" />
        : (
          <select name={name} required={isRequired}>
            {!isRequired && <option value="">–</option>}
            {values.map((value) => <option key={value} value={value}>{value}</option>)}
          </select>
        )}
    </label>
  );
}
