/** The busy keys of an ordered queue, with the stuck ones first. */
import { loadBusyKeys } from "../../api/keys";
import type { Order, Queue } from "../../api/queues";
import { LoadStatus } from "../../components/load-status";
import { t } from "../../i18n";
import { count, duration, timestamp } from "../../i18n/format";
import { useAccess } from "../../hooks/access";
import { useLive } from "../../hooks/live";
import { linkTo } from "../../state/router";
import { KeyName } from "./key-name";

/** A key that is busy for longer is highlighted. */
const STUCK_MS = 60_000;

export function Keys({ queue, order }: { queue: Queue; order: Order }) {
  const texts = t.value.keys;
  const hasList = useAccess([queue]).may("read", queue) && !queue.exclusive && order.busy_keys > 0;
  const live = useLive(async (signal) => (hasList ? loadBusyKeys(queue, signal) : []), String(hasList), hasList ? undefined : null);
  const keys = live.value ?? [];
  return (
    <section class="card" aria-labelledby="keys">
      <h2 id="keys">{texts.title}</h2>
      <p class="hint">
        {order.rekeying ? texts.rekeying : texts.about(count(order.busy_keys), count(order.messages_waiting))} {keys.length > 0 && texts.longest}
      </p>
      <LoadStatus of={live} />
      {keys.length > 0 && (
        <table class="stacking">
          <thead>
            <tr>
              <th>{texts.key}</th>
              {[texts.busy, texts.returns, texts.waiting].map((name) => <th key={name} class="n">{name}</th>)}
              <th>{texts.message}</th>
            </tr>
          </thead>
          <tbody>
            {keys.map(({ key, holder, ...busy }) => (
              <tr key={busy.message_id}>
                <th scope="row" class="named"><KeyName name={key} /></th>
                <td class={busy.busy_ms >= STUCK_MS ? "n backlog" : "n"} data-label={texts.busy}>{duration(busy.busy_ms)}</td>
                <td class={busy.returns > 0 ? "n backlog" : "n"} data-label={texts.returns}>{count(busy.returns)}</td>
                <td class="n" data-label={texts.waiting}>{count(busy.messages_waiting)}</td>
                <td class="named">
                  <a href={linkTo(["queues", queue.vhost, queue.name, "messages"], { ids: busy.message_id })}>
                    {holder ? texts.heldBy(holder.consumer_tag ?? holder.node) : texts.retry(timestamp(busy.retry_at_ms ?? 0))}
                  </a>
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </section>
  );
}
