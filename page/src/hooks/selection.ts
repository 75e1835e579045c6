/** The ticked rows of a list, and an action on all of them. A tick stays when the user turns the page or searches. */
import { useLayoutEffect, useState } from "preact/hooks";
import type { ListPage } from "../api/lists";
import { errorMessage } from "../i18n/error-message";
import { route } from "../state/router";

export interface Selection<Row> {
  /** Each as it was seen last. */
  rows: readonly Row[];
  /** How many of them are not in view. */
  notShown: number;
  /** No visible row can be selected. */
  isDisabled: boolean;
  canSelect: (row: Row) => boolean;
  has: (row: Row) => boolean;
  select: (rows: readonly Row[], isSelected: boolean) => void;
}

/** `filters`: those of the list in which the row was ticked. */
type Ticks<Row> = ReadonlyMap<string, { row: Row; filters: string }>;

/** `shown` are the rows of `page`, as the selection shall keep them. */
export function useSelection<Row>(
  page: ListPage<unknown> | null, shown: readonly Row[], keyOf: (row: Row) => string, canSelect: (row: Row) => boolean,
): Selection<Row> {
  const [ticks, setTicks] = useState<Ticks<Row>>(new Map());
  const { name = "", only = "", vhost = "" } = route.value.query;
  const filters = JSON.stringify([name, only, vhost]);
  const inView = new Map(shown.map((row) => [keyOf(row), row]));

  // A row that has left its list loses its tick. In a list of several pages, it may only have gone to another one.
  useLayoutEffect(() => {
    if (page === null || page.page_count > 1) return;
    const hasAllRows = page.filtered_count === page.total_count;
    setTicks((old) => new Map([...old].filter(([key, tick]) => inView.has(key) || (tick.filters !== filters && !hasAllRows))));
  }, [page]);

  function select(rows: readonly Row[], isSelected: boolean) {
    setTicks((old) => {
      const next = new Map(old);
      for (const row of rows) {
        if (isSelected) next.set(keyOf(row), { row, filters });
        else next.delete(keyOf(row));
      }
      return next;
    });
  }

  return {
    rows: [...ticks].map(([key, { row }]) => inView.get(key) ?? row),
    notShown: [...ticks.keys()].filter((key) => !inView.has(key)).length,
    isDisabled: !shown.some(canSelect),
    canSelect,
    has: (row) => ticks.has(keyOf(row)),
    select,
  };
}

export interface Applied<Result> {
  results: Result[];
  /** For each error, a sentence with the names of the rows that it has stopped. */
  failures: string[];
}

/** Act on the rows one by one. A failure does not stop the rest. */
export async function applyToAll<Row, Result>(
  rows: readonly Row[], nameOf: (row: Row) => string, act: (row: Row) => Promise<Result>,
): Promise<Applied<Result>> {
  const results: Result[] = [];
  const namesByError = new Map<string, string[]>();
  for (const row of rows) {
    try {
      results.push(await act(row));
    } catch (failure) {
      const error = errorMessage(failure as Error);
      namesByError.set(error, [...namesByError.get(error) ?? [], nameOf(row)]);
    }
  }
  return { results, failures: [...namesByError].map(([error, names]) => `${names.join(", ")}: ${error}`) };
}
