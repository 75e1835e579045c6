/** The effective settings of a queue, each with its source. */
import type { Queue, QueueSetting } from "../../api/queues";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { humanized } from "../admin/policies/settings";
import { isAdministrator, isPolicymaker } from "../../state/session";
import { ChangeArgument } from "./change-argument";

export function Settings({ queue, onChange }: { queue: Queue; onChange: () => void }) {
  const texts = t.value.queue;
  return (
    <section class="card" aria-labelledby="settings">
      <h2 id="settings">{texts.settings}</h2>
      <p class="hint">
        {queue.exclusive ? texts.exclusive : queue.durable ? texts.durable : texts.nonDurable}
        {queue.shard !== null && ` ${texts.shard(count(queue.shard), queue.members.join(", "))}`}
        {" "}{texts.where(queue.leader ?? "–", queue.online.join(", ") || "–")}
      </p>
      <div class="wide" tabIndex={0} role="group" aria-labelledby="settings">
        <table class="settings">
          <tbody>
            {Object.entries(queue.settings).sort(([a], [b]) => (a < b ? -1 : 1)).map(([name, setting]) => (
              <tr key={name}>
                <th scope="row">{name}</th>
                <td><code>{JSON.stringify(setting.value)}</code> <small class="hint">{humanized(name, setting.value)}</small></td>
                <td class="hint">
                  <Source vhost={queue.vhost} of={setting} />
                  {setting.no_effect && <div class="named"><strong>{texts.noEffect}</strong> <span lang="en">{setting.no_effect}</span></div>}
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {isAdministrator() && !queue.exclusive && <ChangeArgument queue={queue} onChange={onChange} />}
    </section>
  );
}

function Source({ vhost, of: { source, policy } }: { vhost: string; of: QueueSetting }) {
  const text = t.value.queue.sources[source];
  if (policy === null) return <>{text}</>;
  if (!(source === "policy" ? isPolicymaker() : isAdministrator())) return <>{text} {policy}</>;
  const kind = source === "policy" ? "policies" : "operator-policies";
  return <>{text} <a href={linkTo(["admin", kind, vhost, policy])}>{policy}</a></>;
}
