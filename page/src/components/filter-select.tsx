/** A filter of the address that has a few values. */
import { address, filter } from "../state/router";

interface Props {
  /** Of the filter. */
  name: string;
  label: string;
  /** Values with what people read. The empty one stands for no filter. */
  values: readonly (readonly [string, string])[];
}

export function Choice({ name, label, values }: Props) {
  return (
    <select
      aria-label={label}
      value={address.value.query[name] ?? ""}
      onChange={(event) => filter({ [name]: event.currentTarget.value, page: "" })}
    >
      {values.map(([value, text]) => <option key={value} value={value}>{text}</option>)}
    </select>
  );
}
