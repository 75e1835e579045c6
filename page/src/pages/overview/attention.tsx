/** What needs attention, each as a short list. What does not takes a few words in one line. */
import type { ClusterOverview } from "../../api/overview";
import { loadGrowing, scanIntervalMs } from "../../api/queues";
import { rate } from "../../api/stats";
import { Card } from "../../components/card";
import { clientOf, reasonOf } from "../../components/consumer-state";
import { LoadStatus } from "../../components/load-status";
import { NodeText } from "../../components/node-text";
import { QueueLink } from "../../components/queue-link";
import { t } from "../../i18n";
import { count, formatRate } from "../../i18n/format";
import { useLive } from "../../hooks/live";
import { linkTo } from "../../state/router";
import { isMonitor } from "../../state/session";
import { hasLosses, loadRecentLosses, Losses } from "./losses";

const ITEMS_MAX = 4;

export function Attention({ overview, hasNoAlarms }: { overview: ClusterOverview; hasNoAlarms: boolean }) {
  const texts = t.value.attention;
  const stuck = overview.stuck_consumers;
  const liveGrowing = useLive((signal) => loadGrowing(ITEMS_MAX, signal), "", scanIntervalMs(overview.object_totals.queues));
  const losingMax = overview.queue_totals.messages_lost_recently ? ITEMS_MAX : 0;
  const liveLosses = useLive((signal) => loadRecentLosses(losingMax, signal), String(losingMax));
  const growing = liveGrowing.value;
  const losses = liveLosses.value;
  const silent = stuck.unanswered_nodes;
  // It counts what was only for listeners too, so it is no warning. But it may have losses whose notes the user may not read.
  const unroutable = rate(overview.message_stats, "drop_unroutable");
  const calm = [
    hasNoAlarms && t.value.overview.noAlarms,
    stuck.count === 0 && (isMonitor() ? texts.noStuck : texts.noOwnStuck),
    growing?.filtered_count === 0 && texts.noGrowing,
    losses !== null && !hasLosses(losses) && unroutable === 0 && texts.noLosses,
  ].filter((text) => text !== false);
  const stale = [liveGrowing, liveLosses].find(({ error, isLate }) => error !== null || isLate);
  return (
    <>
      <p class="calm">
        {calm.map((text) => <span key={text} class="good">{text}</span>)}
        {unroutable > 0 && <span class="hint"><a href={linkTo(["trace"])}>{texts.unroutable(formatRate(unroutable))}</a></span>}
        {silent.length > 0 && <span class="hint"><NodeText text={texts.silent(silent.join(", "))} /></span>}
      </p>
      {stale && <LoadStatus of={stale} isQuiet />}
      <div class="attention">
        {stuck.count > 0 && (
          <Card title={texts.stuck} tone="bad" more={[texts.all(count(stuck.count)), linkTo(["consumers"], { only: "stuck" })]}>
            <ul class="plain short">
              {stuck.worst.slice(0, ITEMS_MAX).map((each, index) => (
                <li key={index}>
                  <a href={linkTo(["connections", each.channel_details.connection_name])}>{clientOf(each)}</a>
                  <span class="hint">{texts.unacked(count(each.messages_unacknowledged ?? 0))}</span>
                  <p class="hint"><QueueLink {...each.queue} />, {reasonOf(each)}</p>
                </li>
              ))}
            </ul>
          </Card>
        )}
        {growing !== null && growing.filtered_count > 0 && (
          <Card title={texts.growing} tone="warn" more={[texts.all(count(growing.filtered_count)), linkTo(["queues"], { only: "growing" })]}>
            <ul class="plain short">
              {growing.items.map((each) => (
                <li key={JSON.stringify([each.vhost, each.name])}>
                  <span><QueueLink vhost={each.vhost} name={each.name} /></span>
                  <span class="hint">{texts.ready(count(each.messages_ready))}</span>
                  <p class="hint">{texts.growth(count(each.messages_growth))}{each.consumers === 0 && `, ${texts.noConsumer}`}</p>
                </li>
              ))}
            </ul>
          </Card>
        )}
        {losses !== null && hasLosses(losses) && <Losses losses={losses} />}
      </div>
    </>
  );
}
