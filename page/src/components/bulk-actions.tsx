/** The actions for the selected rows. The bar keeps its height, so that the table does not jump. */
import type { ComponentChildren } from "preact";
import { t } from "../i18n";
import { count } from "../i18n/format";

export function BulkActions({ number, children }: { number: number; children: ComponentChildren }) {
  return (
    <div class="row bulk-actions" aria-live="polite">
      {number === 0 ? <span class="hint">{t.value.select.hint}</span> : <><strong>{t.value.select.number(count(number))}</strong> {children}</>}
    </div>
  );
}
