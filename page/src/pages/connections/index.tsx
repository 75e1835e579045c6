/** The list of connections on all nodes. */
import { closeConnection, CONNECTIONS, mayClose } from "../../api/connections";
import { ConfirmButton } from "../../components/confirm-button";
import { ListPage, useList } from "../../components/list-page";
import { BulkActions } from "../../components/bulk-actions";
import { applyToAll, useSelection } from "../../hooks/selection";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { ConnectionsTable } from "./table";
import { ClientTabs } from "./tabs";

export function ConnectionsPage() {
  const texts = t.value.connections;
  const live = useList(CONNECTIONS);
  const selection = useSelection(live.value?.items ?? [], ({ name }) => name, mayClose);
  const { rows } = selection;
  const [first] = rows;
  const actions = !selection.isDisabled && (
    <BulkActions number={rows.length}>
      <ConfirmButton
        action={texts.close}
        question={rows.length === 1 && first !== undefined ? texts.question(first.name, first.user) : t.value.select.connections(count(rows.length))}
        onConfirm={() => applyToAll(rows, ({ name }) => closeConnection(name)).finally(live.reload)}
      />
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
