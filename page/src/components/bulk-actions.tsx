/** The actions for the selected rows. The bar keeps its height, so that the table does not jump. */
import type { ComponentChildren } from "preact";
import type { Selection } from "../hooks/selection";
import { t } from "../i18n";
import { count } from "../i18n/format";

export function BulkActions<Row>({ selection, children }: { selection: Selection<Row>; children: ComponentChildren }) {
  const texts = t.value.select;
  const { rows, notShown } = selection;
  if (selection.isDisabled && rows.length === 0) return null;
  return (
    <div class="row bulk-actions" aria-live="polite">
      {rows.length === 0 ? <span class="hint">{texts.hint}</span> : (
        <>
          <strong>{texts.number(count(rows.length))}</strong>
          {notShown > 0 && <span class="hint">{texts.notShown(count(notShown))}</span>}
          {children}
          <button type="button" onClick={() => selection.select(rows, false)}>{texts.clear}</button>
        </>
      )}
    </div>
  );
}
