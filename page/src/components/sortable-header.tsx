/** The header of a table that the node sorts. A click sorts by a column, a second click reverses the order. */
import type { ComponentChildren } from "preact";
import { route, setQuery } from "../state/router";

export interface Column {
  name: string;
  /** The API's sort key. */
  column: string;
  isText?: boolean;
  /** The column shows an age while the API sorts by timestamp, so the directions are swapped. */
  isAge?: boolean;
}

/** `children` are cells before the first column. */
export function SortableHeader({ columns, children }: { columns: readonly Column[]; children?: ComponentChildren }) {
  return <thead><tr>{children}{columns.map((each) => <Head key={each.column} {...each} />)}</tr></thead>;
}

function Head({ name, column, isText = false, isAge = false }: Column) {
  const { sort, reverse } = route.value.query;
  const isSorted = column === sort;
  const isReverse = reverse === "true";
  // Numeric columns start in descending order.
  const next = isSorted ? !isReverse : !isText && !isAge;
  return (
    <th class={isText ? "" : "n"} aria-sort={isSorted ? (isReverse !== isAge ? "descending" : "ascending") : "none"}>
      <button type="button" onClick={() => setQuery({ sort: column, reverse: String(next), page: "" })}>{name}</button>
    </th>
  );
}
