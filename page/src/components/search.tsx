/** A field for a filter of the address. The key `/` leads to it, and Escape clears it. */
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { address, filter } from "../state/router";

const PAUSE_MS = 150;

export function Search({ name, label, isFirst = false }: { name: string; label: string; isFirst?: boolean }) {
  const field = useRef<HTMLInputElement>(null);
  const timer = useRef<ReturnType<typeof setTimeout> | undefined>(undefined);
  const known = address.value.query[name] ?? "";
  /** What somebody has written and the address does not have yet. New data must not take it away. */
  const [written, setWritten] = useState<string | null>(null);
  useLayoutEffect(() => { if (written === known) setWritten(null); }, [written, known]);
  // Before the field is seen: whoever sees it can use the key.
  useLayoutEffect(() => {
    if (!isFirst) return undefined;
    const go = (event: KeyboardEvent) => {
      const isWriting = event.target instanceof Element && event.target.closest("input, textarea, select, dialog");
      if (event.key !== "/" || event.ctrlKey || event.metaKey || isWriting) return;
      event.preventDefault();
      field.current?.focus();
    };
    document.addEventListener("keydown", go);
    return () => document.removeEventListener("keydown", go);
  }, [isFirst]);
  useEffect(() => () => clearTimeout(timer.current), []);

  function search(value: string, pauseMs: number) {
    setWritten(value);
    clearTimeout(timer.current);
    timer.current = setTimeout(() => filter({ [name]: value, page: "" }), pauseMs);
  }

  return (
    <input
      ref={field}
      type="search"
      aria-label={label}
      placeholder={isFirst ? `${label}  /` : label}
      value={written ?? known}
      onInput={(event) => search(event.currentTarget.value, PAUSE_MS)}
      onKeyDown={(event) => {
        if (event.key !== "Escape") return;
        search("", 0);
      }}
    />
  );
}
