/** Tells every user that the cluster is retired. Its alarm, which says what to do, needs the monitoring tag. */
import type { Retirement } from "../api/standby";
import { t } from "../i18n";

export function RetirementBanner({ of }: { of: Retirement }) {
  const texts = t.value.standby;
  return <p class="standing-warning" role="status"><strong>{texts.retired(of.successor)}</strong> {texts.readOnly}</p>;
}
