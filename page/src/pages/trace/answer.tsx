/** What has become of the messages with an id: where they wait, their timeline, and what the nodes cannot know. */
import { isLost, loadTrace, traceableId, type Trace } from "../../api/trace";
import { Card } from "../../components/card";
import { LoadStatus } from "../../components/load-status";
import { NodeLink } from "../../components/node-link";
import { NodeText } from "../../components/node-text";
import { t } from "../../i18n";
import { dateTime, timeOfDay, timestamp } from "../../i18n/format";
import { useLive } from "../../hooks/live";
import { linkTo } from "../../state/router";
import { escapeUnprintable } from "../../components/payload";
import { Place } from "./place";

const TONES = { waiting: "fine", seen: "fine", lost: "bad", dead_lettered: "warn", dropped: "", not_recorded: "warn" };

export function Answer({ id }: { id: string }) {
  const texts = t.value.trace;
  const live = useLive((signal) => loadTrace(id, signal), "", null);
  if (live.value === null) return <LoadStatus of={live} />;
  const { summary, waiting, events, caveats } = live.value;
  const fate = fateOf(live.value);
  // Many messages can share a correlation id or a trace id.
  const otherId = (of: Parameters<typeof traceableId>[0]) => (traceableId(of) === id ? "" : escapeUnprintable(traceableId(of) ?? ""));
  return (
    <>
      <div class="card verdict">
        <span class={`badge ${TONES[fate]}`}>{texts.fates[fate]}</span>
        <p role="status">{escapeUnprintable(summary)}</p>
        <button type="button" onClick={live.reload}>{t.value.messages.reload}</button>
      </div>
      <LoadStatus of={live} />
      {waiting.length > 0 && (
        <Card title={texts.waiting}>
          <ul class="plain short">
            {waiting.map((each, index) => (
              <li key={index}>
                <span><Place of={each} /> <code>{otherId(each)}</code></span>
                <span class="hint">
                  {each.since_ms !== null && t.value.messages.came(timestamp(each.since_ms))}{" "}
                  {each.browse_id && each.state !== "outbox" && (
                    <a href={linkTo(["queues", each.vhost, each.queue, "messages"], { ids: each.browse_id, state: each.state === "retained" ? each.state : "" })}>{texts.show}</a>
                  )}
                </span>
                <p class="hint">{texts.state(each.text)}</p>
              </li>
            ))}
          </ul>
        </Card>
      )}
      {events[0] !== undefined && (
        <Card title={texts.timeline}>
          <ol class="plain timeline">
            {events.map((each, index) => (
              <li key={index} class={isLost(each) ? "is-loss" : ""}>
                <time title={dateTime(each.at_ms)}>{timeOfDay(each.at_ms)}</time>
                <span><Place of={each} /></span>
                <span class="what">{escapeUnprintable(each.text)} <code>{otherId(each)}</code></span>
                <span class="hint"><NodeLink name={each.node} />, {timestamp(each.at_ms)}</span>
              </li>
            ))}
          </ol>
        </Card>
      )}
      {caveats.length > 0 && (
        <Card title={texts.caveats}>
          <ul class="caveats">{caveats.map((text) => <li key={text}><NodeText text={escapeUnprintable(text)} /></li>)}</ul>
        </Card>
      )}
    </>
  );
}

/** The node's verdict "left" covers three fates. Of several messages with one id, the worst counts. */
function fateOf({ verdict, events }: Trace): keyof typeof TONES {
  if (verdict !== "left") return verdict;
  if (events.some(isLost)) return "lost";
  return events.some(({ details }) => details.dead_lettered) ? "dead_lettered" : "dropped";
}
