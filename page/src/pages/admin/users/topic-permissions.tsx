/** A user's topic permissions. Collapsed while there are none. */
import { clearTopicPermission, loadTopicPermissions, setTopicPermission } from "../../../api/users";
import { useState } from "preact/hooks";
import { ConfirmButton } from "../../../components/confirm-button";
import { Field } from "../../../components/field";
import { PatternField } from "../../../components/pattern-field";
import { formValues } from "../../../hooks/action";
import { useLive } from "../../../hooks/live";
import { t } from "../../../i18n";
import { FormCard } from "../form-card";
import { VhostField } from "../vhost-field";

export function TopicPermissions({ user }: { user: string }) {
  const { topics: texts, remove, permissions } = t.value.admin;
  const live = useLive((signal) => loadTopicPermissions(user, signal), "", null);
  const [vhost, setVhost] = useState("/");
  const [exchange, setExchange] = useState("amq.topic");
  const rows = live.value ?? [];

  async function save(event: SubmitEvent) {
    const { exchange = "", write = "", read = "" } = formValues(event);
    await setTopicPermission({ user, vhost, exchange, write, read });
    live.reload();
  }

  return (
    <details class="card" open={rows.length > 0}>
      <summary><h2>{texts.title}</h2></summary>
      <p class="hint">{texts.about}</p>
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
                  <td><code>{each.write}</code></td>
                  <td><code>{each.read}</code></td>
                  <td class="buttons">
                    <ConfirmButton
                      isPlain
                      action={remove}
                      label={`${remove}: ${each.exchange}`}
                      question={texts.question(user, each.exchange)}
                      onConfirm={async () => { await clearTopicPermission(each); live.reload(); }}
                    />
                  </td>
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
      <FormCard title={texts.set} action={t.value.admin.save} onSave={save} isInner>
        {() => (
          <div class="columns">
            <VhostField value={vhost} onChange={setVhost} />
            <Field
              name="exchange"
              label={texts.exchange}
              required
              value={exchange}
              onInput={(event) => setExchange(event.currentTarget.value)}
            />
            {(["write", "read"] as const).map((action) => (
              <PatternField key={action} name={action} label={texts[action]} value=".*" context={{ vhost, topic: { exchange, user } }} />
            ))}
          </div>
        )}
      </FormCard>
    </details>
  );
}
