/** A debounced search box bound to a query parameter of the URL. `/` focuses it, Escape clears it. */
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { route, setQuery } from "../state/router";

const DEBOUNCE_MS = 150;

export function Search({ name, label, isFirst = false }: { name: string; label: string; isFirst?: boolean }) {
  const field = useRef<HTMLInputElement>(null);
  const timer = useRef<ReturnType<typeof setTimeout> | undefined>(undefined);
  const applied = route.value.query[name] ?? "";
  /** Input that is not in the URL yet. A re-render must not discard it. */
  const [pending, setPending] = useState<string | null>(null);
  useLayoutEffect(() => { if (pending === applied) setPending(null); }, [pending, applied]);
  // A layout effect, so that the shortcut works as soon as the box is visible.
  useLayoutEffect(() => {
    if (!isFirst) return undefined;
    const focusOnSlash = (event: KeyboardEvent) => {
      const isTyping = event.target instanceof Element && event.target.closest("input, textarea, select, dialog");
      if (event.key !== "/" || event.ctrlKey || event.metaKey || isTyping) return;
      event.preventDefault();
      field.current?.focus();
    };
    document.addEventListener("keydown", focusOnSlash);
    return () => document.removeEventListener("keydown", focusOnSlash);
  }, [isFirst]);
  // Also a layout effect: the cleanup of another comes a frame late, and the search would go to the next page.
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
