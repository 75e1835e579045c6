/** One vhost: totals, permissions, description, limits, the firehose and deletion. */
import { loadPermissions } from "../../../api/permissions";
import { changeVhost, loadVhost, messagesOf } from "../../../api/vhosts";
import { Copy } from "../../../components/copy";
import { EditForm } from "../../../components/edit-form";
import { Field } from "../../../components/field";
import { LoadStatus } from "../../../components/load-status";
import { Stat } from "../../../components/stat";
import { useLive } from "../../../hooks/live";
import { t } from "../../../i18n";
import { LimitsCard } from "../limits";
import { PermissionsTable } from "../permissions-table";
import { VhostDeletion } from "./deletion";
import { Firehose } from "./firehose";

export function VhostPage({ name }: { name: string }) {
  const { vhosts: texts, permissions } = t.value.admin;
  const load = (signal?: AbortSignal) => loadVhost(name, signal);
  const live = useLive(load, "");
  const inside = useLive((signal) => loadPermissions("vhosts", name, signal), "");
  const vhost = live.value;

  return (
    <>
      <h1>{name} <Copy text={name} /></h1>
      <LoadStatus of={live} />
      {vhost !== null && (
        <>
          <dl class="numbers card">
            <Stat name={texts.columns.queues} value={vhost.queues} />
            <Stat name={texts.columns.messages} value={messagesOf(vhost)} />
          </dl>
          <section class="card" aria-labelledby="permissions">
            <h2 id="permissions">{permissions.title}</h2>
            {inside.value?.length === 0 && <p class="hint">{permissions.noneThere}</p>}
            {inside.value !== null && inside.value.length > 0 && (
              <PermissionsTable permissions={inside.value} first="user" onRemoved={inside.reload} />
            )}
          </section>
          <div class="beside loose">
            <EditForm
              name="vhost-details"
              title={texts.about}
              class="card"
              load={load}
              onSave={({ description = "" }, { base }) => changeVhost(base, { description }).then(live.reload)}
            >
              {({ description }) => <Field name="description" label={texts.description} defaultValue={description} />}
            </EditForm>
            <LimitsCard of="vhost" name={name} />
          </div>
          <Firehose vhost={vhost} onChange={live.reload} />
          <VhostDeletion vhost={vhost} />
        </>
      )}
    </>
  );
}
