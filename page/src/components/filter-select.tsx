/** A drop-down bound to a query parameter of the URL. */
import { route, setQuery } from "../state/router";

interface Props {
  /** The query parameter. */
  name: string;
  label: string;
  /** Pairs of value and label. The empty value means no filter. */
  values: readonly (readonly [string, string])[];
}

export function FilterSelect({ name, label, values }: Props) {
  return (
    <select
      aria-label={label}
      value={route.value.query[name] ?? ""}
      onChange={(event) => setQuery({ [name]: event.currentTarget.value, page: "" })}
    >
      {values.map(([value, text]) => <option key={value} value={value}>{text}</option>)}
    </select>
  );
}
