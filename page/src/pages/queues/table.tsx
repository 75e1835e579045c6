/** Queues as rows. */
import { NodeLink } from "../../components/node-link";
import { rate } from "../../api/stats";
import { SortableHeader } from "../../components/sortable-header";
import { RowCheckbox } from "../../components/row-checkbox";
import { linkTo } from "../../state/router";
import type { Selection } from "../../hooks/selection";
import { t } from "../../i18n";
import { count, formatRate, timestamp, withVisibleSpaces } from "../../i18n/format";
import { QueueBadges } from "../queue/badges";
import type { QueueRow } from "./bulk-actions";

export function QueuesTable({ queues, selection }: { queues: readonly QueueRow[]; selection: Selection<QueueRow> }) {
  const texts = t.value.queues;
  const { columns } = texts;
  return (
    <div class="wide card" tabIndex={0} role="group" aria-label={t.value.pages.queues}>
      <table>
        <SortableHeader
          columns={[
            { name: columns.name, column: "name", isText: true },
            { name: columns.ready, column: "messages_ready" },
            { name: columns.unacked, column: "messages_unacknowledged" },
            { name: columns.oldest, column: "head_message_timestamp", isAge: true },
            { name: columns.published, column: "message_stats.publish_details.rate" },
            { name: columns.delivered, column: "message_stats.deliver_get_details.rate" },
            { name: columns.consumers, column: "consumers" },
            { name: columns.shard, column: "shard" },
            { name: columns.leader, column: "leader", isText: true },
          ]}
        >
          <RowCheckbox selection={selection} rows={queues} />
        </SortableHeader>
        <tbody>
          {queues.map((queue) => (
            <tr key={`${queue.vhost} ${queue.name}`}>
              <RowCheckbox selection={selection} rows={[queue]} name={queue.name} />
              <th scope="row" class="named">
                <a href={linkTo(["queues", queue.vhost, queue.name])}>{withVisibleSpaces(queue.name)}</a>
                {queue.vhost !== "/" && <small> {queue.vhost}</small>}
                <QueueBadges queue={queue} />
              </th>
              {queue.features.includes("stream")
                ? <><td class="n hint">{t.value.streams.storedShort(count(queue.messages_ready))}</td><td class="n">–</td></>
                : <><td class="n">{count(queue.messages_ready)}</td><td class="n">{count(queue.messages_unacknowledged)}</td></>}
              <td class="n">{queue.head_message_timestamp ? timestamp(queue.head_message_timestamp * 1000) : "–"}</td>
              <td class="n">{formatRate(rate(queue.message_stats, "publish"))}</td>
              <td class="n">{formatRate(rate(queue.message_stats, "deliver_get"))}</td>
              <td class="n">{count(queue.consumers)}</td>
              <td class="n">{queue.shard ?? "–"}</td>
              <td>{queue.leader ? <NodeLink name={queue.leader} /> : "–"}</td>
            </tr>
          ))}
        </tbody>
      </table>
      {queues.length === 0 && <p class="hint">{texts.none}</p>}
    </div>
  );
}
