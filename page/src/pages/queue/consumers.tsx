/** The consumers of a queue. Those that are stuck come first. */
import type { ComponentChildren } from "preact";
import { loadConsumers, type Queue } from "../../api/queues";
import { clientOf, ConsumerState } from "../../components/consumer-state";
import { LoadStatus } from "../../components/load-status";
import { linkTo } from "../../state/router";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { count, timestamp } from "../../i18n/format";
import { isMonitor } from "../../state/session";

/** `children` are actions on all consumers. */
export function Consumers({ queue, children }: { queue: Queue; children?: ComponentChildren }) {
  const texts = t.value.consumers;
  const live = useLive((signal) => loadConsumers(queue.vhost, queue.name, signal), "");
  const consumers = live.value ?? [];
  return (
    <section class="card" aria-labelledby="consumers">
      <h2 id="consumers">{texts.title}</h2>
      <LoadStatus of={live} isQuiet />
      {queue.consumers === 0 && <p class="hint">{texts.none}</p>}
      {!isMonitor() && (queue.consumers ?? 0) > consumers.length && <p class="hint">{texts.onlyOwn}</p>}
      <ul class="plain consumers">
        {[...consumers].sort((a, b) => Number(b.state === "stuck") - Number(a.state === "stuck")).map((consumer) => (
          <li key={`${consumer.channel_details.connection_name} ${consumer.consumer_tag}`}>
            <strong>{consumer.consumer_tag}</strong> <ConsumerState consumer={consumer} />
            <p class="hint">
              {texts.about(consumer.channel_details.user, count(consumer.prefetch_count))}{" "}
              <a href={linkTo(["connections", consumer.channel_details.connection_name])}>{clientOf(consumer)}</a>
            </p>
            {consumer.stream && <p>{consumer.active ? texts.lag(count(consumer.stream.lag)) : texts.standby}</p>}
            {consumer.held_since_ms !== undefined && (
              <p>{texts.holds(count(consumer.messages_unacknowledged ?? 0), timestamp(consumer.held_since_ms))}</p>
            )}
          </li>
        ))}
      </ul>
      <div class="row">{children}</div>
    </section>
  );
}
