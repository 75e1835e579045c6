/** The list of consumers on all nodes. Those that are stuck come first. */
import { CONSUMERS, type Consumer } from "../api/queues";
import { clientOf, ConsumerState } from "../components/consumer-state";
import { FilterSelect } from "../components/filter-select";
import { ListPage, useList } from "../components/list-page";
import { NodeLink } from "../components/node-link";
import { QueueLink } from "../components/queue-link";
import { Table } from "../components/table";
import { t } from "../i18n";
import { count, duration, formatRate } from "../i18n/format";
import { linkTo } from "../state/router";
import { isMonitor } from "../state/session";
import { ClientTabs } from "./connections/tabs";

export function ConsumersPage() {
  const { consumers: texts, connection: { columns, client, state } } = t.value;
  const live = useList(CONSUMERS, { sort: "state" });
  const filter = <FilterSelect name="only" label={state} values={[["", t.value.messages.states.all], ...Object.entries(texts.states)]} />;
  return (
    <>
      <ClientTabs current="consumers" />
      <ListPage title={texts.title} about={isMonitor() ? texts.stuckMeans : texts.onlyOwn} list={CONSUMERS} live={live} search={texts.search} toolbar={filter}>
        {(consumers) => (
          <div class="stacking">
            <Table
              name={texts.title}
              none={texts.none}
              columns={[
                { name: client, column: "client_name", isText: true },
                { name: columns.queue, column: "queue.name", isText: true },
                { name: state, column: "state", isText: true },
                { name: texts.acks, column: "ack_rate" },
                { name: columns.unacked, column: "messages_unacknowledged" },
                { name: columns.since, column: "oldest_unacked_ms" },
              ]}
              rows={consumers}
            >
              {(each) => <Row key={JSON.stringify([each.channel_details, each.consumer_tag, each.queue])} consumer={each} />}
            </Table>
          </div>
        )}
      </ListPage>
    </>
  );
}

function Row({ consumer }: { consumer: Consumer }) {
  const { consumers: texts, connection: { columns } } = t.value;
  const { channel_details: channel, prefetch_count: prefetch, oldest_unacked_ms: oldestMs, ack_rate: ackRate } = consumer;
  return (
    <tr class={consumer.state === "stuck" ? "is-stuck" : ""}>
      <th scope="row" class="named">
        <a href={linkTo(["connections", channel.connection_name])}>{clientOf(consumer)}</a>
        <div class="hint">{consumer.consumer_tag} · {channel.user} · <NodeLink name={channel.node} /></div>
      </th>
      <td class="named" data-label={columns.queue}><QueueLink {...consumer.queue} /></td>
      <td class="named"><ConsumerState consumer={consumer} /></td>
      <td class="n" data-label={texts.acks}>{consumer.ack_required ? formatRate(ackRate) : "–"}</td>
      <td class="n" data-label={columns.unacked}>
        {count(consumer.messages_unacknowledged ?? 0)}{prefetch > 0 && <span class="hint" title={columns.prefetch}> / {count(prefetch)}</span>}
      </td>
      <td class="n" data-label={columns.since}>{oldestMs === null ? "–" : duration(oldestMs)}</td>
    </tr>
  );
}
