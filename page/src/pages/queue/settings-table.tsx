/** The effective settings of a queue, each with its source and what it overrides, and then those without effect. */
import type { Queue, QueueSetting } from "../../api/queues";
import { Meaning } from "../../components/meaning";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { takesUnit } from "../admin/policies/settings";
import { isAdministrator, isPolicymaker } from "../../state/session";
import { ChangeArgument } from "./change-argument";

export function Settings({ queue, onChange }: { queue: Queue; onChange: () => void }) {
  const texts = t.value.queue;
  const hidden = queue.hidden_policies;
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
            {rowsOf(queue).map(([name, setting], number) => (
              <tr key={number} class={setting.no_effect ? "ignored" : undefined}>
                <th scope="row">{name}</th>
                <td>
                  <code>{JSON.stringify(setting.value)}</code> <small class="hint">{!setting.no_effect && takesUnit(name) && <Meaning name={name} text={String(setting.value)} />}</small>
                </td>
                <td class="hint">
                  <Source vhost={queue.vhost} of={setting} />
                  {setting.overrides?.map((each) => (
                    <div key={each.source}>{texts.overrides} <code>{JSON.stringify(each.value)}</code> (<Source vhost={queue.vhost} of={each} />)</div>
                  ))}
                  {setting.no_effect && <div class="named"><strong>{texts.noEffect}</strong> <span lang="en">{setting.no_effect}</span></div>}
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {hidden.length > 0 && (
        <p class="hint">
          {texts.hiddenPolicies}
          {hidden.map((each, number) => <span key={number}>{number > 0 && ","} <Source vhost={queue.vhost} of={each} /></span>)}
        </p>
      )}
      {isAdministrator() && !queue.exclusive && <ChangeArgument queue={queue} onChange={onChange} />}
    </section>
  );
}

/** An argument without effect has the name with which it was declared. */
function rowsOf({ settings, ignored_arguments: ignored }: Queue): [string, QueueSetting][] {
  const all = Object.entries(settings).sort(([a], [b]) => (a < b ? -1 : 1));
  return [
    ...all.filter(([, each]) => !each.no_effect),
    ...all.filter(([, each]) => each.no_effect && each.policy !== null),
    ...ignored.map(({ name, value, reason }): [string, QueueSetting] => [name, { value, source: "argument", policy: null, no_effect: reason }]),
  ];
}

function Source({ vhost, of: { source, policy } }: { vhost: string; of: Pick<QueueSetting, "source" | "policy"> }) {
  const text = t.value.queue.sources[source];
  if (policy === null) return <>{text}</>;
  if (!(source === "policy" ? isPolicymaker() : isAdministrator())) return <>{text} {policy}</>;
  const kind = source === "policy" ? "policies" : "operator-policies";
  return <>{text} <a href={linkTo(["admin", kind, vhost, policy])}>{policy}</a></>;
}
