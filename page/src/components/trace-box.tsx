/** The box in the top bar that finds a message by an id. `/` focuses it on a page without a search of its own. */
import { signal } from "@preact/signals";
import { useRef } from "preact/hooks";
import { t } from "../i18n";
import type { Values } from "../hooks/form";
import { linkTo, route } from "../state/router";
import { useSlashKey } from "../hooks/slash-key";
import { Form } from "./form";

/** Counts the searches, so that the same id can be asked for again. */
export const searches = signal(0);

export function TraceBox() {
  const field = useRef<HTMLInputElement>(null);
  const { path, query } = route.value;
  const id = path[0] === "trace" ? query["id"] ?? "" : "";
  useSlashKey(() => (document.querySelector("main [type=search]") ? null : field.current));

  async function search(values: Values) {
    const wanted = values["id"]?.trim() ?? "";
    if (wanted === id) searches.value += 1;
    location.hash = linkTo(["trace"], { id: wanted });
  }

  return (
    <Form name="trace-box" role="search" onSubmit={search}>
      <input
        key={id}
        ref={field}
        name="id"
        defaultValue={id}
        aria-label={t.value.trace.find}
        placeholder={t.value.trace.find}
        title={t.value.trace.ids}
        autocomplete="off"
        spellcheck={false}
        enterkeyhint="search"
      />
      <button type="submit" tabIndex={-1} aria-label={t.value.trace.lookUp}>→</button>
    </Form>
  );
}
