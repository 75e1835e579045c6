/** The list of queues. The node filters, sorts and paginates, so any number of queues is fast. */
import { QUEUES } from "../../api/queues";
import { FilterSelect } from "../../components/filter-select";
import { ListPage, useList } from "../../components/list-page";
import { useAccess } from "../../hooks/access";
import { useSelection } from "../../hooks/selection";
import { t } from "../../i18n";
import { allowedRemovals } from "../queue/removal";
import { QueueBulkActions, type QueueRow } from "./bulk-actions";
import { NewQueue } from "./new";
import { QuickFilters } from "./quick-filters";
import { QueuesTable } from "./table";

export function QueuesPage({ hasMqtt }: { hasMqtt: boolean }) {
  const texts = t.value.queues;
  const live = useList(QUEUES);
  const queues = live.value?.items ?? [];
  const access = useAccess(queues);
  const rows = queues.map((queue): QueueRow => ({ ...queue, allowed: allowedRemovals(access, queue) }));
  const selection = useSelection(live.value, rows, ({ vhost, name }) => JSON.stringify([vhost, name]), ({ allowed }) => allowed.length > 0);
  const vhosts = access.vhosts().map((vhost) => [vhost, vhost] as const);
  const filters = (
    <>
      {vhosts.length > 1 && <FilterSelect name="vhost" label={texts.vhostFilter} values={[["", texts.allVhosts], ...vhosts]} />}
      <QuickFilters hasMqtt={hasMqtt} />
    </>
  );
  return (
    <ListPage
      title={t.value.pages.queues}
      list={QUEUES}
      live={live}
      search={texts.search}
      toolbar={filters}
      above={<><NewQueue /><QueueBulkActions selection={selection} onDone={live.reload} /></>}
    >
      {() => <QueuesTable queues={rows} selection={selection} />}
    </ListPage>
  );
}
