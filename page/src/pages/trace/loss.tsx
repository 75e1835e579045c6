/** One loss as an item of a short list: where, when, why, and which message. */
import { traceableId, type TraceEvent } from "../../api/trace";
import { t } from "../../i18n";
import { timestamp } from "../../i18n/format";
import { linkTo } from "../../state/router";
import { escapeUnprintable } from "../../components/payload";
import { Place } from "./place";

export function Loss({ loss }: { loss: TraceEvent }) {
  const id = traceableId(loss);
  return (
    <li>
      <span><Place of={loss} /></span>
      <span class="hint">{timestamp(loss.at_ms)}</span>
      <p class="hint">
        {t.value.reasons[loss.event] ?? loss.event}
        {loss.details.dead_lettered && `, ${t.value.trace.deadLettered}`}
        {id !== null && <>: <a href={linkTo(["trace"], { id })}>{escapeUnprintable(id)}</a></>}
      </p>
    </li>
  );
}
