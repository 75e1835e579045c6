/** The channels of a connection. */
import type { Channel } from "../../api/connections";
import { rate } from "../../api/stats";
import { t } from "../../i18n";
import { count, formatRate } from "../../i18n/format";

export function Channels({ channels }: { channels: readonly Channel[] }) {
  const texts = t.value.connection;
  const { columns } = texts;
  return (
    <section class="card" aria-labelledby="channels">
      <h2 id="channels">{texts.channels}</h2>
      {channels.length === 0 && <p class="hint">{texts.noChannels}</p>}
      {channels.length > 0 && (
        <div class="wide" tabIndex={0} role="group" aria-labelledby="channels">
          <table>
            <thead>
              <tr>
                <th>{columns.number}</th><th>{columns.mode}</th><th class="n">{columns.published}</th>
                <th class="n">{columns.delivered}</th><th class="n">{columns.unacked}</th><th class="n">{columns.unconfirmed}</th>
              </tr>
            </thead>
            <tbody>
              {channels.map((channel) => (
                <tr key={channel.number}>
                  <th scope="row">{count(channel.number)}</th>
                  <td>{[channel.confirm && texts.confirms, channel.transactional && texts.transactions].filter(Boolean).join(", ") || "–"}</td>
                  <td class="n">{formatRate(rate(channel.message_stats, "publish"))}</td>
                  <td class="n">{formatRate(rate(channel.message_stats, "deliver_get"))}</td>
                  <td class="n">{count(channel.messages_unacknowledged)}</td>
                  <td class="n">{count(channel.messages_unconfirmed)}</td>
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
    </section>
  );
}
