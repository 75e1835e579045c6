/** Exchanges as rows. */
import { DEFAULT, type Exchange } from "../../api/exchanges";
import { Table } from "../../components/table";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { formatRate, withVisibleSpaces } from "../../i18n/format";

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
            <a href={linkTo(["exchanges", vhost, name || DEFAULT])}>{withVisibleSpaces(name || DEFAULT)}</a>
            {name === "" && <small> {texts.default}</small>}
            {vhost !== "/" && <small> {vhost}</small>}
          </th>
          <td>{exchange.type} <small class="hint">{flagsOf(exchange).join(", ")}</small></td>
          <td class="n">{formatRate(stats?.publish_in_details?.rate ?? 0)}</td>
          <td class="n">{formatRate(stats?.publish_out_details?.rate ?? 0)}</td>
        </tr>
      )}
    </Table>
  );
}

/** The labels of the flags that differ from the default. */
export function flagsOf({ durable, auto_delete, internal }: Pick<Exchange, "durable" | "auto_delete" | "internal">): string[] {
  const { flags } = t.value.exchanges;
  return [!durable && flags.transient, auto_delete && flags.autoDelete, internal && flags.internal].filter((mark) => mark !== false);
}
