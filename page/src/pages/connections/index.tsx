/** The clients of all nodes. Several can be closed at once. */
import { closeConnection, CONNECTIONS } from "../../api/connections";
import { Careful } from "../../components/confirm-button";
import { ListPage, useList } from "../../components/list-page";
import { Selected } from "../../components/bulk-actions";
import { each, useSelection } from "../../state/selection";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { ConnectionsTable } from "./table";

export function ConnectionsPage() {
  const texts = t.value.connections;
  const live = useList(CONNECTIONS);
  const selection = useSelection(live.value?.items ?? [], ({ name }) => name);
  const { rows } = selection;
  const [first] = rows;
  const deeds = (
    <Selected number={rows.length}>
      <Careful
        deed={texts.close}
        question={rows.length === 1 && first !== undefined ? texts.question(first.name, first.user) : t.value.select.connections(count(rows.length))}
        onYes={() => each(rows, ({ name }) => closeConnection(name)).finally(live.again)}
      />
    </Selected>
  );
  return (
    <ListPage title={t.value.pages.connections} list={CONNECTIONS} live={live} search={texts.search} above={deeds}>
      {(connections) => <ConnectionsTable connections={connections} selection={selection} />}
    </ListPage>
  );
}
