/** An input for a point in time, local or in UTC as the user prefers. Its value is in ms since 1970. */
import { useLayoutEffect, useRef } from "preact/hooks";
import { parseDateTime, toDateTime, zone } from "../i18n/format";

interface Props {
  label: string;
  value: number | undefined;
  onChange: (atMs: number | undefined) => void;
}

export function TimeField({ label, value, onChange }: Props) {
  const input = useRef<HTMLInputElement>(null);
  const typed = () => {
    const atMs = parseDateTime(input.current?.value ?? "");
    return atMs >= 0 ? atMs : undefined;
  };
  // Not a controlled input: a time that is half typed has no value, and would be wiped.
  useLayoutEffect(() => {
    if (input.current !== null && typed() !== value) input.current.value = toDateTime(value);
  }, [value, zone()]);
  return (
    <label>
      {label + zone()}{" "}
      <input ref={input} type="datetime-local" step={1} min="1970-01-02T00:00" max="9999-01-01T00:00" onInput={() => onChange(typed())} />
    </label>
  );
}
