/** All users. */
import { USERS } from "../../../api/users";
import { ListPage, useList } from "../../../components/list-page";
import { Table } from "../../../components/table";
import { linkTo } from "../../../state/router";
import { t } from "../../../i18n";
import { NewUser } from "./new";

export function UsersPage() {
  const texts = t.value.admin;
  const { columns, nowhere } = texts.users;
  return (
    <ListPage title={texts.sections.users} list={USERS} live={useList(USERS)} search={texts.search} above={<NewUser />}>
      {(users) => (
        <Table
          name={texts.sections.users}
          none={texts.none}
          columns={[
            { name: columns.name, column: "name", isText: true },
            { name: columns.tags, column: "tags", isText: true },
            { name: columns.vhosts, column: "vhosts", isText: true },
          ]}
          rows={users}
        >
          {(user) => (
            <tr key={user.name}>
              <th scope="row"><a href={linkTo(["admin", "users", user.name])}>{user.name}</a></th>
              <td>{user.tags.join(", ") || texts.nothing}</td>
              <td class="names">{user.vhosts.length > 0 ? user.vhosts.join(", ") : <span class="hint">{nowhere}</span>}</td>
            </tr>
          )}
        </Table>
      )}
    </ListPage>
  );
}
