/** A table that the node sorts, for a page with a long list. */
import type { ComponentChildren } from "preact";
import { SortableHeader, type Column } from "./sortable-header";

interface Props<Row> {
  /** The accessible name. */
  name: string;
  /** Shown if there are no rows. */
  none: string;
  columns: readonly Column[];
  /** Header cells before the first column. */
  first?: ComponentChildren;
  rows: readonly Row[];
  /** Renders a keyed `tr`. */
  children: (row: Row) => ComponentChildren;
}

export function Table<Row>({ name, none, columns, first, rows, children }: Props<Row>) {
  return (
    <div class="wide card" tabIndex={0} role="group" aria-label={name}>
      <table>
        <SortableHeader columns={columns}>{first}</SortableHeader>
        <tbody>{rows.map(children)}</tbody>
      </table>
      {rows.length === 0 && <p class="hint">{none}</p>}
    </div>
  );
}
