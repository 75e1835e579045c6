/** The named readers of a stream, each with a bar for how much of it they have read. */
import type { Queue } from "../../../api/queues";
import { readersOf } from "../../../api/streams";
import { useList } from "../../../components/list-page";
import { LoadStatus } from "../../../components/load-status";
import { NodeText } from "../../../components/node-text";
import { Pager } from "../../../components/pager";
import { SortableHeader } from "../../../components/sortable-header";
import { t } from "../../../i18n";
import { count, timestamp } from "../../../i18n/format";
import { useAccess } from "../../../hooks/access";
import { linkTo } from "../../../state/router";
import { ReaderActions } from "./reader-actions";

export function Readers({ queue }: { queue: Queue }) {
  const texts = t.value.streams.readers;
  const { offset } = t.value.streams;
  const live = useList(readersOf(queue));
  const { items = [], page = 1, page_count: pages = 0 } = live.value ?? {};
  const mayRead = useAccess([queue]).may("read", queue);
  return (
    <section class="card" aria-labelledby="readers">
      <h2 id="readers">{texts.title}</h2>
      <LoadStatus of={live} />
      {live.value !== null && <p class="hint"><NodeText text={items.length > 0 ? texts.about : texts.none} /></p>}
      {items.length > 0 && (
        <table class="stacking readers">
          <SortableHeader
            columns={[
              { name: texts.name, column: "name", isText: true },
              { name: offset, column: "offset" },
              { name: texts.lag, column: "lag" },
              { name: texts.updated, column: "updated_at_ms", isAge: true },
            ]}
          />
          <tbody>
            {items.map((reader) => (
              <tr key={reader.name}>
                <th scope="row" class="named">
                  <bdi>{reader.name}</bdi>{" "}
                  {reader.consumers > 0 ? <span class="badge fine">{texts.attached}</span> : <span class="badge">{texts.detached}</span>}{" "}
                  {reader.consumers > 1 && <span class="badge">{texts.standby(count(reader.consumers - 1))}</span>}{" "}
                  {reader.missed > 0 && <span class="badge warn" title={texts.missedAbout}>{texts.missed(count(reader.missed))}</span>}
                  <progress class="bar" aria-hidden="true" value={1 - reader.lag / (queue.messages || 1)} />
                </th>
                <td class="n" data-label={offset}>
                  <a href={linkTo(["queues", queue.vhost, queue.name, "messages"], { offset: String(reader.offset) })}>{count(reader.offset)}</a>
                </td>
                <td class="n" data-label={texts.lag}>{count(reader.lag)}</td>
                <td class="n" data-label={texts.updated}>{timestamp(reader.updated_at_ms)}</td>
                <td class="actions">{mayRead && reader.consumers === 0 && <ReaderActions queue={queue} reader={reader} onChange={live.reload} />}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {pages > 1 && <Pager page={page} pages={pages} />}
    </section>
  );
}
