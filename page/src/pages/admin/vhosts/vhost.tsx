/** One vhost: totals, permissions, description, limits, the firehose and deletion. */
import { loadPermissions } from "../../../api/users";
import { deleteVhost, loadVhost, messagesOf, putVhost } from "../../../api/vhosts";
import { ConfirmButton } from "../../../components/confirm-button";
import { Copy } from "../../../components/copy";
import { Field } from "../../../components/field";
import { LoadStatus } from "../../../components/load-status";
import { Stat } from "../../../components/stat";
import { linkTo } from "../../../state/router";
import { formValues } from "../../../hooks/action";
import { useLive } from "../../../hooks/live";
import { t } from "../../../i18n";
import { count } from "../../../i18n/format";
import { LimitsCard } from "../limits";
import { PermissionsTable } from "../permissions-table";
import { FormCard } from "../form-card";
import { Firehose } from "./firehose";

export function VhostPage({ name }: { name: string }) {
  const { vhosts: texts, permissions, save } = t.value.admin;
  const live = useLive((signal) => loadVhost(name, signal), "");
  const inside = useLive((signal) => loadPermissions("vhosts", name, signal), "", null);
  const vhost = live.value;

  /** Reloads, so that the confirmation quotes current numbers. */
  async function question() {
    const current = await loadVhost(name);
    return texts.question(name, count(current.queues), count(messagesOf(current)));
  }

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
            <FormCard title={texts.about} action={save} onSave={(event) => putVhost(name, formValues(event)["description"] ?? "")}>
              {() => <Field name="description" label={texts.description} defaultValue={vhost.description} />}
            </FormCard>
            <LimitsCard of="vhost" name={name} />
          </div>
          <Firehose vhost={vhost} onChange={live.reload} />
          <section class="card danger-zone row">
            <ConfirmButton
              action={texts.delete}
              question={question}
              onConfirm={async () => { await deleteVhost(name); location.hash = linkTo(["admin", "vhosts"]); }}
            />
            <span class="hint">{texts.deleteAbout}</span>
          </section>
        </>
      )}
    </>
  );
}
