/** The books of a queue: what came in is what is still there, and what has left by each reason. */
import type { Books, Counts, Queue } from "../../api/queues";
import { Card } from "../../components/card";
import { t } from "../../i18n";
import { count, dateTime } from "../../i18n/format";
import { linkTo } from "../../state/router";

export function QueueBooks({ queue: { vhost, name }, books }: { queue: Queue; books: Books }) {
  const texts = t.value.books;
  const { left, outbox, lost, dead_lettered: sent } = books;
  const sum = (counts: Counts) => Object.values(counts).reduce((a, b) => a + b, 0);
  const total = (title: string, n: number) => <tr class="total"><th scope="row">{title}</th><td class="n">{count(n)}</td></tr>;
  const parts = (counts: Counts) => Object.entries(counts).sort(([, a], [, b]) => b - a).map(([reason, n]) => (
    <tr key={reason} class="part">
      <th scope="row">
        {t.value.reasons[reason] ?? reason}{" "}
        {reason in sent && <span class="badge">{texts.deadLettered(count(sent[reason]))}</span>}{" "}
        {reason in lost && <span class="badge bad">{texts.lost(count(lost[reason]))}</span>}
      </th>
      <td class="n">{count(n)}</td>
    </tr>
  ));
  return (
    <Card title={texts.title} more={sum(lost) + sum(sent) > 0 && [t.value.trace.losses, linkTo(["trace"], { vhost, queue: name })]}>
      <p class="hint">{texts.since(dateTime(books.since_ms))} {!books.is_complete && texts.incomplete}</p>
      <table class="figures books">
        <tbody>
          {books.opening > 0 && total(texts.opening, books.opening)}
          {total(texts.received, books.received)}
          {books.replayed > 0 && total(texts.replayed, books.replayed)}
        </tbody>
        <tbody>
          {total(texts.waiting, books.waiting)}
          {total(texts.left, sum(left))}
          {parts(left)}
        </tbody>
        {outbox.waiting + sum(outbox.left) > 0 && (
          <tbody>
            {total(texts.outbox, outbox.waiting + sum(outbox.left))}
            {outbox.waiting > 0 && <tr class="part"><th scope="row">{texts.toForward}</th><td class="n">{count(outbox.waiting)}</td></tr>}
            {parts(outbox.left)}
          </tbody>
        )}
      </table>
    </Card>
  );
}
