/** Shows that data is loading, failed to load, or is stale. */
import { ApiError } from "../api/client";
import type { Live } from "../hooks/live";
import { t } from "../i18n";
import { errorMessage } from "../i18n/error-message";
import { duration } from "../i18n/format";

export function LoadStatus({ of }: { of: Live<unknown> }) {
  if (of.error === null) return <p role="status" class="fresh">{of.value === null && t.value.loading}</p>;
  const isNotFound = of.error instanceof ApiError && of.error.status === 404;
  const reason = isNotFound ? t.value.notFound : errorMessage(of.error);
  const text = of.value === null ? reason : t.value.stale(duration(Date.now() - of.at), reason);
  return <p role="status" class="stale">{text}</p>;
}
