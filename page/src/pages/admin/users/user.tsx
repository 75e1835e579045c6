/** One user: permissions, tags, password and limits. */
import { changePassword, changeTags, deleteUser, loadUser } from "../../../api/users";
import { ConfirmButton } from "../../../components/confirm-button";
import { Copy } from "../../../components/copy";
import { Field } from "../../../components/field";
import { LoadStatus } from "../../../components/load-status";
import { linkTo } from "../../../state/router";
import { formValues } from "../../../hooks/action";
import { useLive } from "../../../hooks/live";
import { t } from "../../../i18n";
import { LimitsCard } from "../limits";
import { Permissions } from "./permissions";
import { FormCard } from "../form-card";
import { Tags, tagsIn } from "./tags";
import { TopicPermissions } from "./topic-permissions";

export function UserPage({ name }: { name: string }) {
  const texts = t.value.admin.users;
  const live = useLive((signal) => loadUser(name, signal), "", null);
  const user = live.value;

  async function setPassword(event: SubmitEvent) {
    const form = event.currentTarget as HTMLFormElement;
    await changePassword(name, formValues(event)["password"] ?? "");
    form.reset();
  }

  return (
    <>
      <h1>{name} <Copy text={name} /></h1>
      <LoadStatus of={live} />
      {user !== null && (
        <>
          <Permissions user={name} />
          <TopicPermissions user={name} />
          <div class="beside loose">
            <FormCard title={texts.tags} action={t.value.admin.save} onSave={(event) => changeTags(name, tagsIn(formValues(event)))}>
              {() => <Tags of={user.tags} />}
            </FormCard>
            <div>
              <FormCard title={texts.passwordTitle} action={texts.changePassword} onSave={setPassword}>
                {() => (
                  <>
                    {/* So that a password manager knows whose password this is. */}
                    <input hidden readOnly name="user" autocomplete="username" value={name} />
                    <Field name="password" label={texts.newPassword} isSecret autocomplete="new-password" required hint={texts.passwordAbout} />
                  </>
                )}
              </FormCard>
              <LimitsCard of="user" name={name} />
            </div>
          </div>
          <section class="card danger-zone row">
            <ConfirmButton
              action={texts.delete}
              question={texts.question(name)}
              onConfirm={async () => { await deleteUser(name); location.hash = linkTo(["admin", "users"]); }}
            />
            <span class="hint">{texts.deleteAbout}</span>
          </section>
        </>
      )}
    </>
  );
}
