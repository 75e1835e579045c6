/** All virtual hosts. */
import { messagesOf, VHOSTS } from "../../../api/vhosts";
import { ListPage, useList } from "../../../components/list-page";
import { Table } from "../../../components/table";
import { linkTo } from "../../../state/router";
import { t } from "../../../i18n";
import { count } from "../../../i18n/format";
import { NewVhost } from "./new";

export function VhostsPage() {
  const texts = t.value.admin;
  const { columns } = texts.vhosts;
  return (
    <ListPage title={texts.sections.vhosts} list={VHOSTS} live={useList(VHOSTS)} search={texts.search} above={<NewVhost />}>
      {(vhosts) => (
        <Table
          name={texts.sections.vhosts}
          none={texts.none}
          columns={[
            { name: columns.name, column: "name", isText: true },
            { name: columns.description, column: "description", isText: true },
            { name: columns.queues, column: "queues" },
            { name: columns.messages, column: "messages_total" },
          ]}
          rows={vhosts}
        >
          {(vhost) => (
            <tr key={vhost.name}>
              <th scope="row"><a href={linkTo(["admin", "vhosts", vhost.name])}>{vhost.name}</a></th>
              <td class="names">{vhost.description}</td>
              <td class="n">{count(vhost.queues)}</td>
              <td class="n">{count(messagesOf(vhost))}</td>
            </tr>
          )}
        </Table>
      )}
    </ListPage>
  );
}
