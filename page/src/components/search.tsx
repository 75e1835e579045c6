/** A debounced search box bound to a query parameter of the URL. `/` focuses it, Escape clears it. */
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { route, setQuery } from "../state/router";
import { useSlashKey } from "../hooks/slash-key";

const DEBOUNCE_MS = 150;

export function Search({ name, label, isFirst = false }: { name: string; label: string; isFirst?: boolean }) {
  const field = useRef<HTMLInputElement>(null);
  const timer = useRef<ReturnType<typeof setTimeout> | undefined>(undefined);
  const applied = route.value.query[name] ?? "";
  /** Input that is not in the URL yet. A re-render must not discard it. */
  const [pending, setPending] = useState<string | null>(null);
  useLayoutEffect(() => { if (pending === applied) setPending(null); }, [pending, applied]);
  useSlashKey(() => (isFirst ? field.current : null));
  // A layout effect: the cleanup of another comes a frame late, and the search would go to the next page.
  useLayoutEffect(() => () => clearTimeout(timer.current), []);

  function search(value: string, delayMs: number) {
    setPending(value);
    clearTimeout(timer.current);
    timer.current = setTimeout(() => setQuery({ [name]: value, page: "" }), delayMs);
  }

  return (
    <input
      ref={field}
      type="search"
      aria-label={label}
      placeholder={isFirst ? `${label}  /` : label}
      value={pending ?? applied}
      onInput={(event) => search(event.currentTarget.value, DEBOUNCE_MS)}
      onKeyDown={(event) => {
        if (event.key !== "Escape") return;
        search("", 0);
      }}
    />
  );
}
