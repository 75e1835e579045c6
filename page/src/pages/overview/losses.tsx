/** Where messages are being lost. The books of the queues say how many, and the nodes' notes which ones. */
import { loadLosing, type Books, type Queue } from "../../api/queues";
import { loadLosses, newestOfEachKind, traceableId, type TraceEvent } from "../../api/trace";
import { Card } from "../../components/card";
import { QueueLink } from "../../components/queue-link";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { linkTo } from "../../state/router";
import { escapeUnprintable } from "../../components/payload";
import { Loss } from "../trace/loss";

/** As far as `messages_lost_recently` goes back. */
const RECENT_MS = 600_000;

export interface RecentLosses {
  queues: Queue[];
  /** The newest note for each place and reason. Only of what the user may read. */
  notes: TraceEvent[];
  /** Those of the notes that no queue accounts for: of an exchange. */
  unrouted: TraceEvent[];
}

/** `queuesMax`: 0 spares the node a look at its queues. */
export async function loadRecentLosses(queuesMax: number, signal: AbortSignal): Promise<RecentLosses> {
  const [losing, { events }] = await Promise.all([queuesMax > 0 ? loadLosing(queuesMax, signal) : null, loadLosses({}, signal)]);
  const notes = newestOfEachKind(events.filter(({ at_ms, details }) => Date.now() - at_ms < RECENT_MS && !details.dead_lettered));
  return { queues: losing?.items ?? [], notes, unrouted: notes.filter(({ queue }) => queue === null).slice(0, 2) };
}

export function hasLosses({ queues, unrouted }: RecentLosses): boolean {
  return queues.length + unrouted.length > 0;
}

/** A purge, for example, has notes too, but is no loss in the books. */
function isCounted({ event }: TraceEvent, books: Books | undefined): boolean {
  return event.startsWith("dead_letter_") || event in (books?.lost ?? {});
}

export function Losses({ losses: { queues, notes, unrouted } }: { losses: RecentLosses }) {
  const { attention: texts, reasons } = t.value;
  return (
    <Card title={t.value.trace.losses} tone="bad" more={[texts.more, linkTo(["trace"])]}>
      <ul class="plain short">
        {queues.map(({ vhost, name, books, messages_lost_recently: lost }) => {
          const note = notes.find((each) => each.vhost === vhost && each.queue === name && isCounted(each, books));
          const id = note && traceableId(note);
          const why = note ? [note.event] : Object.keys(books?.lost ?? {});
          return (
            <li key={JSON.stringify([vhost, name])}>
              <span><QueueLink vhost={vhost} name={name} /></span>
              <span class="hint">{t.value.books.lost(count(lost))}</span>
              <p class="hint">
                {why.map((reason) => reasons[reason] ?? reason).join(", ")}
                {id && <>: <a href={linkTo(["trace"], { id })}>{escapeUnprintable(id)}</a></>}
              </p>
            </li>
          );
        })}
        {unrouted.map((loss, index) => <Loss key={index} loss={loss} />)}
      </ul>
    </Card>
  );
}
