/** All queues. The node searches, sorts and cuts the list into pages, so it is quick with any number of queues. */
import { QUEUES } from "../../api/queues";
import { ListPage, useList } from "../../components/list-page";
import { useSelection } from "../../state/selection";
import { t } from "../../i18n";
import { NewQueue } from "./new";
import { SelectedQueues } from "./bulk-actions";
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
      above={<><NewQueue /><SelectedQueues queues={selection.rows} onDone={live.again} /></>}
    >
      {(queues) => <QueuesTable queues={queues} selection={selection} />}
    </ListPage>
  );
}
