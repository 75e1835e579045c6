/** For a view that is too costly to keep up to date: when it was loaded, and a button that loads it again. */
import type { Live } from "../hooks/live";
import { t } from "../i18n";
import { dateTime } from "../i18n/format";

export function AsOf({ of }: { of: Live<unknown> }) {
  if (of.value === null) return null;
  return <p class="hint">{t.value.asOf(dateTime(of.at))} <button type="button" onClick={of.reload}>{t.value.reload}</button></p>;
}
