/** The filters of a session, with their options. */
import type { Subscription } from "../../api/mqtt";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { escapeUnprintable } from "../../components/payload";

const ROWS_MAX = 1000;

/** null: the session's node does not respond. */
export function Subscriptions({ subscriptions }: { subscriptions: readonly Subscription[] | null }) {
  const texts = t.value.mqtt;
  const { columns } = texts;
  return (
    <section class="card" aria-labelledby="subscriptions">
      <h2 id="subscriptions">{columns.subscriptions}</h2>
      {!subscriptions?.length ? <p class="hint">{subscriptions === null ? texts.unanswered : texts.noSubscriptions}</p> : (
        <div class="wide" tabIndex={0} role="group" aria-labelledby="subscriptions">
          <table>
            <thead><tr><th>{columns.filter}</th><th>QoS</th><th>{columns.options}</th><th class="n">{columns.identifier}</th></tr></thead>
            <tbody>
              {subscriptions.slice(0, ROWS_MAX).map((each) => (
                <tr key={each.filter}>
                  <th scope="row">{escapeUnprintable(each.filter)}</th>
                  <td>{each.qos}</td>
                  <td>{[each.no_local && "No Local", each.retain_as_published && "Retain As Published"].filter(Boolean).join(", ") || "–"}</td>
                  <td class="n">{each.identifier ?? "–"}</td>
                </tr>
              ))}
            </tbody>
          </table>
          {subscriptions.length > ROWS_MAX && <p class="hint">{t.value.found(count(ROWS_MAX), count(subscriptions.length))}</p>}
        </div>
      )}
    </section>
  );
}
