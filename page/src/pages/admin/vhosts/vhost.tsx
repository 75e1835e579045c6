/** One virtual host: what it is for, who may enter, its limits, and at the end how to delete it. */
import { loadPermissions } from "../../../api/users";
import { deleteVhost, loadVhost, putVhost } from "../../../api/vhosts";
import { Careful } from "../../../components/confirm-button";
import { Copy } from "../../../components/copy";
import { Field } from "../../../components/field";
import { Freshness } from "../../../components/load-status";
import { Number } from "../../../components/stat";
import { to } from "../../../state/router";
import { textsOf } from "../../../state/action";
import { useLive } from "../../../state/live";
import { t } from "../../../i18n";
import { count } from "../../../i18n/format";
import { LimitsCard } from "../limits";
import { PermissionsTable } from "../permissions-table";
import { SavedForm } from "../form-card";

export function VhostPage({ name }: { name: string }) {
  const { vhosts: texts, permissions, save } = t.value.admin;
  const live = useLive((signal) => loadVhost(name, signal), "");
  const inside = useLive((signal) => loadPermissions("vhosts", name, signal), "", null);
  const vhost = live.value;

  /** The numbers are those of this moment, and not those of the last look. */
  async function question() {
    const { queues, messages } = await loadVhost(name);
    return texts.question(name, count(queues), count(messages));
  }

  return (
    <>
      <h1>{name} <Copy text={name} /></h1>
      <Freshness of={live} />
      {vhost !== null && (
        <>
          <dl class="numbers card">
            <Number name={texts.columns.queues} value={vhost.queues} />
            <Number name={texts.columns.messages} value={vhost.messages} />
          </dl>
          <section class="card" aria-labelledby="permissions">
            <h2 id="permissions">{permissions.title}</h2>
            {inside.value?.length === 0 && <p class="hint">{permissions.noneThere}</p>}
            {inside.value !== null && inside.value.length > 0 && (
              <PermissionsTable permissions={inside.value} first="user" onRemoved={inside.again} />
            )}
          </section>
          <div class="beside loose">
            <SavedForm title={texts.about} deed={save} onSave={(event) => putVhost(name, textsOf(event)["description"] ?? "")}>
              {() => <Field name="description" label={texts.description} defaultValue={vhost.description} />}
            </SavedForm>
            <LimitsCard of="vhost" name={name} />
          </div>
          <section class="card apart row">
            <Careful
              deed={texts.delete}
              question={question}
              onYes={async () => { await deleteVhost(name); location.hash = to(["admin", "vhosts"]); }}
            />
            <span class="hint">{texts.deleteAbout}</span>
          </section>
        </>
      )}
    </>
  );
}
