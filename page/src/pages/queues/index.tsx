/** The list of queues. The node filters, sorts and paginates, so any number of queues is fast. */
import { QUEUES } from "../../api/queues";
import { ListPage, useList } from "../../components/list-page";
import { useSelection } from "../../state/selection";
import { t } from "../../i18n";
import { NewQueue } from "./new";
import { QueueBulkActions } from "./bulk-actions";
import { QueuesTable } from "./table";

export function QueuesPage() {
  const live = useList(QUEUES);
  const selection = useSelection(live.value?.items ?? [], ({ vhost, name }) => JSON.stringify([vhost, name]));
  return (
    <ListPage
      title={t.value.pages.queues}
      list={QUEUES}
      live={live}
      search={t.value.queues.search}
      above={<><NewQueue /><QueueBulkActions queues={selection.rows} onDone={live.reload} /></>}
    >
      {(queues) => <QueuesTable queues={queues} selection={selection} />}
    </ListPage>
  );
}
