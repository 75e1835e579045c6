/** Shows that data is loading, failed to load, or is stale. */
import { ApiError } from "../api/client";
import type { Live } from "../hooks/live";
import { t } from "../i18n";
import { errorMessage } from "../i18n/error-message";
import { dateTime } from "../i18n/format";

/** `isQuiet`: the first load is not worth a word, as in a small part of a view. */
export function LoadStatus({ of, isQuiet = false }: { of: Live<unknown>; isQuiet?: boolean }) {
  const reason = problemOf(of);
  if (reason === "") return <p role="status" class="fresh">{of.value === null && !isQuiet && t.value.loading}</p>;
  // Not an age, which would itself go out of date.
  return <p role="status" class="stale">{of.value === null ? reason : t.value.stale(dateTime(of.at), reason)}</p>;
}

function problemOf({ value, error, isLate }: Live<unknown>): string {
  if (error === null) return isLate && value !== null ? t.value.late : "";
  return error instanceof ApiError && error.status === 404 ? t.value.notFound : errorMessage(error);
}
