/** The consumers of a connection, with the age of their oldest unacked message. */
import type { Consumer } from "../../api/queues";
import { ConsumerState } from "../../components/consumer-state";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { count, timestamp, withVisibleSpaces } from "../../i18n/format";

export function Consumers({ consumers }: { consumers: readonly Consumer[] }) {
  const texts = t.value.connection;
  const { columns } = texts;
  return (
    <section class="card" aria-labelledby="consumers">
      <h2 id="consumers">{t.value.consumers.title}</h2>
      {consumers.length === 0 && <p class="hint">{texts.noConsumers}</p>}
      {consumers.length > 0 && (
        <div class="wide" tabIndex={0} role="group" aria-labelledby="consumers">
          <table>
            <thead>
              <tr>
                <th>{columns.tag}</th><th>{texts.state}</th><th>{columns.queue}</th><th class="n">{columns.channel}</th>
                <th class="n">{columns.prefetch}</th><th class="n">{columns.unacked}</th><th class="n">{columns.since}</th>
              </tr>
            </thead>
            <tbody>
              {consumers.map((consumer) => (
                <tr key={`${consumer.channel_details.number} ${consumer.consumer_tag} ${consumer.queue.name}`}>
                  <th scope="row">{consumer.consumer_tag}</th>
                  <td><ConsumerState consumer={consumer} /></td>
                  <td><a href={linkTo(["queues", consumer.queue.vhost, consumer.queue.name])}>{withVisibleSpaces(consumer.queue.name)}</a></td>
                  <td class="n">{count(consumer.channel_details.number)}</td>
                  <td class="n">{consumer.prefetch_count === 0 ? texts.unlimited : count(consumer.prefetch_count)}</td>
                  <td class="n">{count(consumer.messages_unacknowledged ?? 0)}</td>
                  <td class="n">{consumer.held_since_ms ? timestamp(consumer.held_since_ms) : "–"}</td>
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
    </section>
  );
}
