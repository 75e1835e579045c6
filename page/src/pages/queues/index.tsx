/** The list of queues. The node filters, sorts and paginates, so any number of queues is fast. */
import { QUEUES } from "../../api/queues";
import { ListPage, useList } from "../../components/list-page";
import { useSelection } from "../../hooks/selection";
import { t } from "../../i18n";
import { NewQueue } from "./new";
import { QueueBulkActions } from "./bulk-actions";
import { QuickFilters } from "./quick-filters";
import { QueuesTable } from "./table";
import { useAccess } from "../../hooks/access";
import { DESTRUCTIVE, mayPerform } from "../queue/danger-zone";

export function QueuesPage({ hasMqtt }: { hasMqtt: boolean }) {
  const live = useList(QUEUES);
  const rows = live.value?.items ?? [];
  const access = useAccess(rows);
  const selection = useSelection(
    rows,
    ({ vhost, name }) => JSON.stringify([vhost, name]),
    (queue) => DESTRUCTIVE.some((action) => mayPerform(access, action, queue)),
  );
  const actions = !selection.isDisabled && <QueueBulkActions queues={selection.rows} access={access} onDone={live.reload} />;
  return (
    <ListPage
      title={t.value.pages.queues}
      list={QUEUES}
      live={live}
      search={t.value.queues.search}
      toolbar={<QuickFilters hasMqtt={hasMqtt} />}
      above={<><NewQueue />{actions}</>}
    >
      {(queues) => <QueuesTable queues={queues} selection={selection} />}
    </ListPage>
  );
}
