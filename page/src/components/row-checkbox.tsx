/** A checkbox that selects one row of a table, or all. */
import type { Selection } from "../hooks/selection";
import { t } from "../i18n";

interface Props<Row> {
  selection: Selection<Row>;
  rows: readonly Row[];
  /** What the row is called; absent: the box selects all rows. */
  name?: string;
}

export function RowCheckbox<Row>({ selection, rows, name }: Props<Row>) {
  const { all, one } = t.value.select;
  const selectable = rows.filter(selection.canSelect);
  if (selection.isDisabled) return null;
  return (
    <td class="select">
      {selectable.length > 0 && (
        <input
          type="checkbox"
          aria-label={name === undefined ? all : one(name)}
          checked={selectable.every(selection.has)}
          onChange={(event) => selection.select(selectable, event.currentTarget.checked)}
        />
      )}
    </td>
  );
}
