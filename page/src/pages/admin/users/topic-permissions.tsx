/** A user's topic permissions. Collapsed while there are none. */
import { useId, useState } from "preact/hooks";
import { clearPermission, loadTopicExchanges, loadTopicPermissions } from "../../../api/permissions";
import { ConfirmButton } from "../../../components/confirm-button";
import { LoadStatus } from "../../../components/load-status";
import { useLive } from "../../../hooks/live";
import { t } from "../../../i18n";
import { withVisibleSpaces } from "../../../i18n/format";
import { VhostField } from "../vhost-field";
import { GrantForm } from "./grant-form";

/** Every virtual host has it. */
const DEFAULT_EXCHANGE = "amq.topic";

export function TopicPermissions({ user }: { user: string }) {
  const { topics: texts, change, remove, permissions } = t.value.admin;
  const live = useLive((signal) => loadTopicPermissions(user, signal), "");
  const [{ vhost, exchange }, setTarget] = useState({ vhost: "/", exchange: DEFAULT_EXCHANGE });
  const rows = live.value ?? [];
  // A choice, because a permission for a misspelt exchange would restrict nothing.
  const declared = useLive((signal) => loadTopicExchanges(vhost, signal), vhost).value ?? [];
  const exchanges = [...new Set([...declared, exchange])].sort();
  const id = useId();

  return (
    <details class="card" open={rows.length > 0}>
      <summary><h2>{texts.title}</h2></summary>
      <p class="hint">{texts.about}</p>
      <LoadStatus of={live} isQuiet />
      {rows.length > 0 && (
        <div class="wide" tabIndex={0} role="group" aria-label={texts.title}>
          <table>
            <thead>
              <tr><th>{texts.exchange}</th><th>{permissions.vhost}</th><th>{texts.write}</th><th>{texts.read}</th><td /></tr>
            </thead>
            <tbody>
              {rows.map((each) => (
                <tr key={JSON.stringify([each.vhost, each.exchange])}>
                  <th scope="row">{each.exchange}</th>
                  <td>{each.vhost}</td>
                  <td><code>{withVisibleSpaces(each.write)}</code></td>
                  <td><code>{withVisibleSpaces(each.read)}</code></td>
                  <td class="buttons">
                    <button type="button" aria-label={`${change}: ${each.exchange}`} onClick={() => setTarget(each)}>{change}</button>
                    <ConfirmButton
                      name="remove-topic-permission"
                      isPlain
                      action={remove}
                      label={`${remove}: ${each.exchange}`}
                      question={texts.question(user, each.exchange, each.vhost)}
                      onConfirm={async () => { await clearPermission(each); live.reload(); }}
                    />
                  </td>
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
      <GrantForm
        name="topic-permission"
        title={texts.set}
        action={t.value.forms.save}
        about={texts.patterns}
        target={{ user, vhost, exchange }}
        fields={[{ name: "write", label: texts.write }, { name: "read", label: texts.read }]}
        onSaved={live.reload}
      >
        <VhostField value={vhost} onChange={(next) => setTarget({ vhost: next, exchange: DEFAULT_EXCHANGE })} />
        <div class="field">
          <label for={id}>{texts.exchange}</label>
          <select id={id} value={exchange} onChange={(event) => setTarget({ vhost, exchange: event.currentTarget.value })}>
            {exchanges.map((name) => <option key={name} value={name}>{name}</option>)}
          </select>
        </div>
      </GrantForm>
    </details>
  );
}
