/** The heads of a table that the node sorts. A click sorts by a column, and a second one turns the order round. */
import type { ComponentChildren } from "preact";
import { address, filter } from "../state/router";

export interface Column {
  name: string;
  /** What the API calls it. */
  column: string;
  isText?: boolean;
  /** It shows how long ago something was. The API sorts by the time, so the oldest comes first. */
  isAge?: boolean;
}

/** Args: children: cells before the first column. */
export function Heads({ columns, children }: { columns: readonly Column[]; children?: ComponentChildren }) {
  return <thead><tr>{children}{columns.map((each) => <Head key={each.column} {...each} />)}</tr></thead>;
}

function Head({ name, column, isText = false, isAge = false }: Column) {
  const { sort, reverse } = address.value.query;
  const isSorted = column === sort;
  const isReverse = reverse === "true";
  // Numbers begin with the largest: who sorts by them looks for it.
  const next = isSorted ? !isReverse : !isText && !isAge;
  return (
    <th class={isText ? "" : "n"} aria-sort={isSorted ? (isReverse !== isAge ? "descending" : "ascending") : "none"}>
      <button type="button" onClick={() => filter({ sort: column, reverse: String(next), page: "" })}>{name}</button>
    </th>
  );
}
