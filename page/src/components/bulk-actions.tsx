/** What can be done with all selected rows. It keeps its place, so that the table below does not jump. */
import type { ComponentChildren } from "preact";
import { t } from "../i18n";
import { count } from "../i18n/format";

export function Selected({ number, children }: { number: number; children: ComponentChildren }) {
  return (
    <div class="row deeds" aria-live="polite">
      {number === 0 ? <span class="hint">{t.value.select.hint}</span> : <><strong>{t.value.select.number(count(number))}</strong> {children}</>}
    </div>
  );
}
