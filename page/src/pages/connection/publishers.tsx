/** The publishers of a connection of the stream protocol. */
import type { Publisher } from "../../api/connections";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { count, withVisibleSpaces } from "../../i18n/format";

export function Publishers({ publishers }: { publishers: readonly Publisher[] }) {
  const texts = t.value.connection.publishers;
  return (
    <section class="card" aria-labelledby="publishers">
      <h2 id="publishers">{texts.title}</h2>
      {publishers.length === 0 && <p class="hint">{texts.none}</p>}
      {publishers.length > 0 && (
        <div class="wide" tabIndex={0} role="group" aria-labelledby="publishers">
          <table>
            <thead>
              <tr>
                <th>{texts.stream}</th><th>{texts.name}</th>
                <th class="n">{texts.published}</th><th class="n">{texts.confirmed}</th><th class="n">{texts.refused}</th>
              </tr>
            </thead>
            <tbody>
              {publishers.map(({ publisher_id, queue, reference, published, confirmed, errored }) => (
                <tr key={publisher_id}>
                  <th scope="row"><a href={linkTo(["queues", queue.vhost, queue.name])}>{withVisibleSpaces(queue.name)}</a></th>
                  <td>{reference || "–"}</td>
                  <td class="n">{count(published)}</td>
                  <td class="n">{count(confirmed)}</td>
                  <td class="n">{count(errored)}</td>
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
    </section>
  );
}
