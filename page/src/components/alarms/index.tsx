/** The active alarms, above every page. Outside the overview they take one line, which expands. */
import type { MergedAlarm } from "./merge";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { NodeText } from "../node-text";
import { AlarmList } from "./list";

export function Alarms({ alarms, isExpanded }: { alarms: readonly MergedAlarm[]; isExpanded: boolean }) {
  const texts = t.value.overview;
  const [first] = alarms;
  if (first === undefined) return null;
  if (isExpanded) {
    return (
      <section class="alarms" aria-labelledby="alarms">
        <h2 id="alarms">{texts.alarms}</h2>
        <AlarmList alarms={alarms} />
      </section>
    );
  }
  return (
    <details class="alarms banner">
      <summary><strong>{texts.alarmCount(count(alarms.length))}</strong> <span><NodeText text={first.text} hasLinks={false} /></span></summary>
      <AlarmList alarms={alarms} />
    </details>
  );
}
