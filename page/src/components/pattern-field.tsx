/** A field for a pattern. While somebody types, it shows what the pattern finds, or why it is none. */
import { useEffect, useState } from "preact/hooks";
import { loadMatches, type Found, type PatternPlace } from "../api/pattern-preview";
import { useLive } from "../state/live";
import { t } from "../i18n";
import { reasonOf } from "../i18n/error-message";
import { count } from "../i18n/format";
import { Field } from "./field";

const PAUSE_MS = 200;

interface Props {
  name: string;
  label: string;
  value: string;
  place: PatternPlace;
  hint?: string;
  error?: string | undefined;
}

export function PatternField({ name, label, value: first, place, hint = "", error = "" }: Props) {
  const [value, setValue] = useState(first);
  const pattern = useSettled(value);
  const matches = useLive((signal) => loadMatches(pattern, place, signal), JSON.stringify([pattern, place]), null);
  const texts = t.value.admin.matches;
  const lines = (["queues", "exchanges", "routing_keys"] as const)
    .map((kind) => shownOf(texts[kind], matches.value?.[kind]))
    .filter((line) => line !== "");
  return (
    <Field
      name={name}
      label={label}
      value={value}
      spellcheck={false}
      onInput={(event) => setValue(event.currentTarget.value)}
      hint={<>{hint} {matches.error === null && <output>{lines.length > 0 ? lines.map((line) => <span key={line}>{line}</span>) : texts.nothing}</output>}</>}
      error={error || (matches.error === null ? "" : reasonOf(matches.error))}
    />
  );
}

function shownOf(text: (n: string) => string, found: Found | undefined): string {
  if (found === undefined || found.count === 0) return "";
  const { count: all, names } = found;
  const rest = all > names.length ? ` ${t.value.admin.matches.more}` : "";
  return `${text(count(all))} (${names.join(", ")}${rest})`;
}

/** The value, as soon as it has stayed the same for a moment. */
function useSettled(value: string): string {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), PAUSE_MS);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}
