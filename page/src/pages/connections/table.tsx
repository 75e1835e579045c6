/** Connections as rows. They can be selected. */
import { clientNameOf, type Connection } from "../../api/connections";
import { NodeLink } from "../../components/node-link";
import { RowCheckbox } from "../../components/row-checkbox";
import { Table } from "../../components/table";
import { linkTo } from "../../state/router";
import type { Selection } from "../../hooks/selection";
import { t } from "../../i18n";
import { count, size } from "../../i18n/format";

interface Props {
  connections: readonly Connection[];
  selection: Selection<Connection>;
}

export function ConnectionsTable({ connections, selection }: Props) {
  const texts = t.value.connections;
  const { columns } = texts;
  return (
    <Table
      name={t.value.pages.connections}
      none={texts.none}
      columns={[
        { name: columns.name, column: "client_name", isText: true },
        { name: t.value.connection.address, column: "name", isText: true },
        { name: t.value.mqtt.columns.protocol, column: "protocol", isText: true },
        { name: columns.user, column: "user", isText: true },
        { name: columns.node, column: "node", isText: true },
        { name: columns.channels, column: "channels" },
        { name: columns.received, column: "recv_oct_details.rate" },
        { name: columns.sent, column: "send_oct_details.rate" },
      ]}
      first={<RowCheckbox selection={selection} rows={connections} />}
      rows={connections}
    >
      {(each) => (
        <tr key={each.name}>
          <RowCheckbox selection={selection} rows={[each]} name={each.name} />
          <th scope="row"><a href={linkTo(["connections", each.name])}>{clientNameOf(each)}</a></th>
          <td>{each.name.split(" -> ")[0]}</td>
          <td>{each.protocol}</td>
          <td>{each.user}</td>
          <td><NodeLink name={each.node} /></td>
          <td class="n">{each.client_id === undefined ? count(each.channels) : "–"}</td>
          <td class="n">{size(each.recv_oct_details.rate)}</td>
          <td class="n">{size(each.send_oct_details.rate)}</td>
        </tr>
      )}
    </Table>
  );
}
