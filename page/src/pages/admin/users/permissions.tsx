/** A user's permissions per vhost, and the form that sets them. */
import { useState } from "preact/hooks";
import { loadPermissions, setPermission } from "../../../api/users";
import { LoadStatus } from "../../../components/load-status";
import { PatternField } from "../../../components/pattern-field";
import { formValues } from "../../../hooks/action";
import { useLive } from "../../../hooks/live";
import { t } from "../../../i18n";
import { PermissionsTable } from "../permissions-table";
import { FormCard } from "../form-card";
import { VhostField } from "../vhost-field";
import { ACTIONS } from "../../../api/own-permissions";

/** The default of a new permission. */
const ALL = ".*";

export function Permissions({ user }: { user: string }) {
  const texts = t.value.admin.permissions;
  const live = useLive((signal) => loadPermissions("users", user, signal), "", null);
  const rows = live.value;
  const [chosen, setVhost] = useState<string | null>(null);
  const vhost = chosen ?? rows?.[0]?.vhost ?? "/";
  const existing = rows?.find((each) => each.vhost === vhost);

  async function save(event: SubmitEvent) {
    const { configure = "", write = "", read = "" } = formValues(event);
    await setPermission({ user, vhost, configure, write, read });
    live.reload();
  }

  return (
    <section class="card" aria-labelledby="permissions">
      <h2 id="permissions">{texts.title}</h2>
      <LoadStatus of={live} />
      {rows?.length === 0 && <p class="stale">{texts.none}</p>}
      {rows !== null && rows.length > 0 && (
        <PermissionsTable permissions={rows} first="vhost" onEdit={(each) => setVhost(each.vhost)} onRemoved={live.reload} />
      )}
      {rows !== null && (
        <FormCard title={existing === undefined ? texts.give : texts.edit(vhost)} action={texts.set} onSave={save} isInner>
          {() => (
            <>
              <p class="hint">{texts.about}</p>
              <div class="columns">
                <VhostField value={vhost} onChange={setVhost} />
                {ACTIONS.map((action) => (
                  <PatternField
                    key={JSON.stringify([vhost, action, existing?.[action]])}
                    name={action}
                    label={texts[action]}
                    hint={texts.hints[action]}
                    value={existing?.[action] ?? ALL}
                    context={{ vhost }}
                  />
                ))}
              </div>
            </>
          )}
        </FormCard>
      )}
    </section>
  );
}
