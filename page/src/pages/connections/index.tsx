/** The list of connections on all nodes. */
import { CONNECTIONS, mayClose, type Connection } from "../../api/connections";
import { BulkActions } from "../../components/bulk-actions";
import { ListPage, useList } from "../../components/list-page";
import { useSelection } from "../../hooks/selection";
import { t } from "../../i18n";
import { CloseConnections } from "./close";
import { ConnectionsTable } from "./table";
import { ClientTabs } from "./tabs";

export function ConnectionsPage() {
  const texts = t.value.connections;
  const live = useList(CONNECTIONS);
  const selection = useSelection(live.value, live.value?.items ?? [], ({ name }) => name, mayClose);

  function onClosed(closed: readonly Connection[]) {
    selection.select(closed, false);
    live.reload();
  }

  const actions = (
    <BulkActions selection={selection}>
      <CloseConnections connections={selection.rows} action={texts.close} onClosed={onClosed} />
    </BulkActions>
  );
  return (
    <>
      <ClientTabs current="connections" />
      <ListPage title={t.value.pages.connections} list={CONNECTIONS} live={live} search={texts.search} above={actions}>
        {(connections) => <ConnectionsTable connections={connections} selection={selection} />}
      </ListPage>
    </>
  );
}
