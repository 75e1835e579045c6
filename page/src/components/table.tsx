/** A table that the node sorts, for a page with a long list. */
import type { ComponentChildren } from "preact";
import { Heads, type Column } from "./sortable-header";

interface Props<Row> {
  /** What the rows are. */
  name: string;
  /** Is said if there are no rows. */
  none: string;
  columns: readonly Column[];
  /** Cells before the first head. */
  first?: ComponentChildren;
  rows: readonly Row[];
  /** Makes a `tr` with a key. */
  children: (row: Row) => ComponentChildren;
}

export function Table<Row>({ name, none, columns, first, rows, children }: Props<Row>) {
  return (
    <div class="wide card" tabIndex={0} role="group" aria-label={name}>
      <table>
        <Heads columns={columns}>{first}</Heads>
        <tbody>{rows.map(children)}</tbody>
      </table>
      {rows.length === 0 && <p class="hint">{none}</p>}
    </div>
  );
}
