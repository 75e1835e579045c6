/** Which rows of a list somebody has selected. Only those that are still shown count. */
import { useState } from "preact/hooks";
import { reasonOf } from "../i18n/error-message";

export interface Selection<Row> {
  rows: readonly Row[];
  has: (row: Row) => boolean;
  select: (rows: readonly Row[], isSelected: boolean) => void;
}

export function useSelection<Row>(shown: readonly Row[], keyOf: (row: Row) => string): Selection<Row> {
  const [keys, setKeys] = useState<ReadonlySet<string>>(new Set());
  return {
    rows: shown.filter((row) => keys.has(keyOf(row))),
    has: (row) => keys.has(keyOf(row)),
    select(rows, isSelected) {
      const next = new Set(keys);
      for (const row of rows) next[isSelected ? "add" : "delete"](keyOf(row));
      setKeys(next);
    },
  };
}

/** Do something with each thing, one after the other. If some are refused, the others are done all the same. */
export async function each<Row>(rows: readonly Row[], act: (row: Row) => Promise<unknown>): Promise<void> {
  const refused: string[] = [];
  for (const row of rows) {
    await act(row).catch((error: Error) => refused.push(reasonOf(error)));
  }
  if (refused.length > 0) throw new Error([...new Set(refused)].join(" "));
}
