/** The selected rows of a list. Rows that are no longer visible do not count. */
import { useState } from "preact/hooks";
import { errorMessage } from "../i18n/error-message";

export interface Selection<Row> {
  rows: readonly Row[];
  /** No visible row can be selected. */
  isDisabled: boolean;
  canSelect: (row: Row) => boolean;
  has: (row: Row) => boolean;
  select: (rows: readonly Row[], isSelected: boolean) => void;
}

export function useSelection<Row>(shown: readonly Row[], keyOf: (row: Row) => string, canSelect: (row: Row) => boolean): Selection<Row> {
  const [keys, setKeys] = useState<ReadonlySet<string>>(new Set());
  return {
    rows: shown.filter((row) => keys.has(keyOf(row)) && canSelect(row)),
    isDisabled: !shown.some(canSelect),
    canSelect,
    has: (row) => keys.has(keyOf(row)),
    select(rows, isSelected) {
      const next = new Set(keys);
      for (const row of rows) next[isSelected ? "add" : "delete"](keyOf(row));
      setKeys(next);
    },
  };
}

/** Act on the rows one by one. A failure does not stop the rest; all errors are thrown together. */
export async function applyToAll<Row>(rows: readonly Row[], act: (row: Row) => Promise<unknown>): Promise<void> {
  const errors: string[] = [];
  for (const row of rows) {
    await act(row).catch((error: Error) => errors.push(errorMessage(error)));
  }
  if (errors.length > 0) throw new Error([...new Set(errors)].join(" "));
}
