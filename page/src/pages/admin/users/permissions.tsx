/** What a user may do in each virtual host, and a form to change it, which shows what each pattern finds. */
import { useState } from "preact/hooks";
import { loadPermissions, setPermission } from "../../../api/users";
import { Freshness } from "../../../components/load-status";
import { PatternField } from "../../../components/pattern-field";
import { textsOf } from "../../../state/action";
import { useLive } from "../../../state/live";
import { t } from "../../../i18n";
import { ACTIONS, PermissionsTable } from "../permissions-table";
import { SavedForm } from "../form-card";
import { VhostField } from "../vhost-field";

/** What a new permission begins with. */
const ALL = ".*";

export function Permissions({ user }: { user: string }) {
  const texts = t.value.admin.permissions;
  const live = useLive((signal) => loadPermissions("users", user, signal), "", null);
  const found = live.value;
  const [chosen, setVhost] = useState<string | null>(null);
  const vhost = chosen ?? found?.[0]?.vhost ?? "/";
  const there = found?.find((each) => each.vhost === vhost);

  async function save(event: SubmitEvent) {
    const { configure = "", write = "", read = "" } = textsOf(event);
    await setPermission({ user, vhost, configure, write, read });
    live.again();
  }

  return (
    <section class="card" aria-labelledby="permissions">
      <h2 id="permissions">{texts.title}</h2>
      <Freshness of={live} />
      {found?.length === 0 && <p class="stale">{texts.none}</p>}
      {found !== null && found.length > 0 && (
        <PermissionsTable permissions={found} first="vhost" onEdit={(each) => setVhost(each.vhost)} onRemoved={live.again} />
      )}
      {found !== null && (
        <SavedForm title={there === undefined ? texts.give : texts.edit(vhost)} deed={texts.set} onSave={save} isInner>
          {() => (
            <>
              <p class="hint">{texts.about}</p>
              <div class="columns">
                <VhostField value={vhost} onChange={setVhost} />
                {ACTIONS.map((action) => (
                  <PatternField
                    key={JSON.stringify([vhost, action, there?.[action]])}
                    name={action}
                    label={texts[action]}
                    hint={texts.hints[action]}
                    value={there?.[action] ?? ALL}
                    place={{ vhost }}
                  />
                ))}
              </div>
            </>
          )}
        </SavedForm>
      )}
    </section>
  );
}
