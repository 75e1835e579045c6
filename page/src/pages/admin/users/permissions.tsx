/** A user's permissions per vhost, and the form that sets them. */
import { useState } from "preact/hooks";
import { ACTIONS } from "../../../api/own-permissions";
import { loadPermissions } from "../../../api/permissions";
import { LoadStatus } from "../../../components/load-status";
import { useLive } from "../../../hooks/live";
import { t } from "../../../i18n";
import { PermissionsTable } from "../permissions-table";
import { VhostField } from "../vhost-field";
import { GrantForm } from "./grant-form";

export function Permissions({ user }: { user: string }) {
  const texts = t.value.admin.permissions;
  const live = useLive((signal) => loadPermissions("users", user, signal), "");
  const rows = live.value;
  const [vhost, setVhost] = useState<string | null>(null);
  // Only once: the form must not move to another vhost when the rows change.
  if (vhost === null && rows !== null) setVhost(rows[0]?.vhost ?? "/");

  return (
    <section class="card" aria-labelledby="permissions">
      <h2 id="permissions">{texts.title}</h2>
      <LoadStatus of={live} />
      {rows?.length === 0 && <p class="stale">{texts.none}</p>}
      {rows !== null && rows.length > 0 && (
        <PermissionsTable permissions={rows} first="vhost" onEdit={(each) => setVhost(each.vhost)} onRemoved={live.reload} />
      )}
      {vhost !== null && (
        <GrantForm
          name="permissions"
          title={texts.give}
          action={texts.set}
          about={texts.about}
          target={{ user, vhost }}
          fields={ACTIONS.map((name) => ({ name, label: texts[name], hint: texts.hints[name] }))}
          onSaved={live.reload}
        >
          <VhostField value={vhost} onChange={setVhost} />
        </GrantForm>
      )}
    </section>
  );
}
