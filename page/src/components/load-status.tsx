/** Says so while the first data is on its way, and when what is shown has become old. */
import { ApiError } from "../api/client";
import type { Live } from "../state/live";
import { t } from "../i18n";
import { reasonOf } from "../i18n/error-message";
import { duration } from "../i18n/format";

export function Freshness({ of }: { of: Live<unknown> }) {
  if (of.error === null) return <p role="status" class="fresh">{of.value === null && t.value.loading}</p>;
  const isAbsent = of.error instanceof ApiError && of.error.status === 404;
  const reason = isAbsent ? t.value.absent : reasonOf(of.error);
  const text = of.value === null ? reason : t.value.stale(duration(Date.now() - of.at), reason);
  return <p role="status" class="stale">{text}</p>;
}
