/** Exchanges as rows. */
import { DEFAULT, type Exchange } from "../../api/exchanges";
import { Table } from "../../components/table";
import { to } from "../../state/router";
import { t } from "../../i18n";
import { perSecond } from "../../i18n/format";

export function ExchangesTable({ exchanges }: { exchanges: readonly Exchange[] }) {
  const texts = t.value.exchanges;
  const { columns } = texts;
  return (
    <Table
      name={t.value.pages.exchanges}
      none={texts.none}
      columns={[
        { name: columns.name, column: "name", isText: true },
        { name: columns.type, column: "type", isText: true },
        { name: columns.in, column: "message_stats.publish_in_details.rate" },
        { name: columns.out, column: "message_stats.publish_out_details.rate" },
      ]}
      rows={exchanges}
    >
      {({ name, vhost, message_stats: stats, ...exchange }) => (
        <tr key={`${vhost} ${name}`}>
          <th scope="row">
            <a href={to(["exchanges", vhost, name || DEFAULT])}>{name || texts.default}</a>
            {vhost !== "/" && <small> {vhost}</small>}
          </th>
          <td>{exchange.type} <small class="hint">{marksOf(exchange).join(", ")}</small></td>
          <td class="n">{perSecond(stats?.publish_in_details?.rate ?? 0)}</td>
          <td class="n">{perSecond(stats?.publish_out_details?.rate ?? 0)}</td>
        </tr>
      )}
    </Table>
  );
}

/** What is not usual in an exchange, in words. */
export function marksOf({ durable, auto_delete, internal }: Pick<Exchange, "durable" | "auto_delete" | "internal">): string[] {
  const { marks } = t.value.exchanges;
  return [!durable && marks.transient, auto_delete && marks.autoDelete, internal && marks.internal].filter((mark) => mark !== false);
}
