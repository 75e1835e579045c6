/** The keys of a fair queue that have the most ready messages, and what holds each back. */
import { loadBacklogs } from "../../api/keys";
import type { Fairness, Queue } from "../../api/queues";
import { Card } from "../../components/card";
import { LoadStatus } from "../../components/load-status";
import { Search } from "../../components/search";
import { t } from "../../i18n";
import { count, duration } from "../../i18n/format";
import { useAccess } from "../../hooks/access";
import { useLive } from "../../hooks/live";
import { route } from "../../state/router";
import { KeyName } from "./key-name";

/** The node counts the whole backlog for each answer. */
const intervalMs = (ready = 0) => (ready < 100_000 ? 3_000 : 30_000);

export function Backlogs({ queue, fairness }: { queue: Queue; fairness: Fairness }) {
  const texts = t.value.keys;
  const wanted = route.value.query.backlog ?? "";
  const hasList = useAccess([queue]).may("read", queue) && !queue.exclusive;
  const everyMs = hasList ? intervalMs(queue.messages_ready) : null;
  const live = useLive(async (signal) => (hasList ? loadBacklogs(queue, wanted, signal) : []), `${everyMs} ${wanted}`, everyMs);
  const keys = live.value ?? [];
  return (
    <Card title={texts.backlogs}>
      <p class="hint">{hasList ? texts.largest(fairness.by) : texts.hidden}</p>
      {fairness.messages_unindexed > 0 && (
        <p>{fairness.rekeying && texts.rekeying} {texts.unindexed(count(fairness.messages_unindexed), count(queue.messages_ready))}</p>
      )}
      {hasList && <Search name="backlog" label={texts.find} />}
      <LoadStatus of={live} />
      {hasList && live.value?.length === 0 && <p>{texts.none}</p>}
      {keys.length > 0 && (
        <table class="stacking">
          <thead>
            <tr>
              <th>{texts.key}</th>
              {[texts.waiting, texts.unacked, texts.oldest].map((name) => <th key={name} class="n">{name}</th>)}
              <th>{texts.reason}</th>
            </tr>
          </thead>
          <tbody>
            {keys.map(({ held_by: reason, ...each }, index) => (
              <tr key={index}>
                <th scope="row" class="named"><KeyName name={each.key} /></th>
                <td class="n" data-label={texts.waiting}>{count(each.messages_waiting)}</td>
                <td class="n" data-label={texts.unacked}>{count(each.messages_unacknowledged)}</td>
                <td class="n" data-label={texts.oldest}>{each.oldest_age_ms === null ? "–" : duration(each.oldest_age_ms)}</td>
                <td class="named" data-label={texts.reason} title={reason ?? undefined}>{reason === null ? "–" : texts.reasons[reason] ?? reason}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </Card>
  );
}
