/** The sessions of a vhost by client id, from a place that the user can type. */
import { loadSessions } from "../../api/mqtt";
import { LoadStatus } from "../../components/load-status";
import { Search } from "../../components/search";
import { useLive } from "../../hooks/live";
import { linkTo, route } from "../../state/router";
import { isMonitor } from "../../state/session";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { escapeUnprintable } from "../../components/payload";
import { lifetimeOf, stateOf } from "./state";

export function Sessions({ vhost }: { vhost: string }) {
  const texts = t.value.mqtt;
  const { columns } = texts;
  // `Search` clears `page`, which is the cursor here.
  const { from = "", page: after } = route.value.query;
  const cursor = after ?? justBefore(from);
  const live = useLive((signal) => loadSessions(vhost, cursor, signal), cursor);
  const page = live.value;
  return (
    <>
      <div class="row"><Search name="from" label={texts.from} isFirst /></div>
      {!isMonitor() && <p class="hint">{texts.onlyOwn}</p>}
      <LoadStatus of={live} />
      {page !== null && (
        <div class="wide card" tabIndex={0} role="group" aria-label={texts.tabs.sessions}>
          <table>
            <thead>
              <tr>
                <th>{columns.client}</th><th class="n">{columns.waiting}</th><th class="n">{columns.unacked}</th><th>{columns.state}</th>
                <th>{columns.address}</th><th>{columns.user}</th><th>{columns.lifetime}</th>
                <th>{columns.protocol}</th><th class="n">{columns.subscriptions}</th>
              </tr>
            </thead>
            <tbody>
              {page.items.map((each) => (
                <tr key={each.client_id}>
                  <th scope="row" class="named"><a href={linkTo(["mqtt", "sessions"], { vhost, client: each.client_id })}>{escapeUnprintable(each.client_id)}</a></th>
                  <td class={each.messages_ready ? "n backlog" : "n"}>{count(each.messages_ready ?? undefined)}</td>
                  <td class="n">{count(each.messages_unacknowledged ?? undefined)}</td>
                  <td class={each.connected ? "up" : "away"}>{stateOf(each)}</td>
                  <td>{each.address ?? "–"}</td>
                  <td>{each.user}</td>
                  <td>{lifetimeOf(each)}</td>
                  <td>{each.protocol ?? "–"}</td>
                  <td class="n">{count(each.subscription_count ?? undefined)}</td>
                </tr>
              ))}
            </tbody>
          </table>
          {page.items.length === 0 && <p class="hint">{texts.noSessions}</p>}
        </div>
      )}
      <div class="row">
        {after !== undefined && <a href={linkTo(["mqtt", "sessions"], { vhost, from })}>{texts.first}</a>}
        {page?.next != null && <a href={linkTo(["mqtt", "sessions"], { vhost, from, page: page.next })}>{t.value.pager.after}</a>}
      </div>
    </>
  );
}

/** The cursor after which `clientId` comes first. No client id has U+10FFFF. */
function justBefore(clientId: string): string {
  const characters = [...clientId];
  const last = characters.pop()?.codePointAt(0);
  return last ? characters.join("") + String.fromCodePoint(last - 1, 0x10ffff) : "";
}
