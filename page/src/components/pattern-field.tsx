/** An input for a regular expression, with a live preview of its matches or its syntax error. */
import { useEffect, useState } from "preact/hooks";
import { loadMatches, type MatchList, type PatternContext } from "../api/pattern-preview";
import { useLive } from "../hooks/live";
import { t } from "../i18n";
import { errorMessage } from "../i18n/error-message";
import { count } from "../i18n/format";
import { Field } from "./field";

const DEBOUNCE_MS = 200;

interface Props {
  name: string;
  label: string;
  value: string;
  context: PatternContext;
  hint?: string;
  error?: string | undefined;
}

export function PatternField({ name, label, value: first, context, hint = "", error = "" }: Props) {
  const [value, setValue] = useState(first);
  const query = useDebounced(JSON.stringify([value, context]));
  const matches = useLive((signal) => loadMatches(...(JSON.parse(query) as [string, PatternContext]), signal), query, null);
  const texts = t.value.admin.matches;
  const lines = (["queues", "exchanges", "routing_keys"] as const)
    .map((kind) => summarize(texts[kind], matches.value?.[kind]))
    .concat((matches.value?.kept ?? []).map((each) => summarize((n) => texts.kept(each.policy, n), each)))
    .filter((line) => line !== "");
  return (
    <Field
      name={name}
      label={label}
      value={value}
      spellcheck={false}
      onInput={(event) => setValue(event.currentTarget.value)}
      hint={<>{hint} {matches.error === null && <output>{lines.length > 0 ? lines.map((line) => <span key={line}>{line}</span>) : texts.nothing}</output>}</>}
      error={error || (matches.error === null ? "" : errorMessage(matches.error))}
    />
  );
}

function summarize(text: (n: string) => string, matches: MatchList | undefined): string {
  if (matches === undefined || matches.count === 0) return "";
  const { count: all, names } = matches;
  const rest = all > names.length ? ` ${t.value.admin.matches.more}` : "";
  return `${text(count(all))} (${names.join(", ")}${rest})`;
}

function useDebounced(value: string): string {
  const [debounced, setDebounced] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setDebounced(value), DEBOUNCE_MS);
    return () => clearTimeout(timer);
  }, [value]);
  return debounced;
}
