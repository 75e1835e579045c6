/** One user: permissions, tags, password and limits. */
import type { Tagged } from "../../../api/client";
import { changePassword, changeTags, deleteUser, loadUser, previewDeletion, previewTags, type User } from "../../../api/users";
import { ConfirmButton } from "../../../components/confirm-button";
import { Copy } from "../../../components/copy";
import { EditForm, type Edit } from "../../../components/edit-form";
import { Field } from "../../../components/field";
import { Form, type Submission } from "../../../components/form";
import { LoadStatus } from "../../../components/load-status";
import { Submit } from "../../../components/submit";
import type { Values } from "../../../hooks/form";
import { useLive } from "../../../hooks/live";
import { t } from "../../../i18n";
import { linkTo } from "../../../state/router";
import { LimitsCard } from "../limits";
import { confirmLockOut } from "../lock-out";
import { Permissions } from "./permissions";
import { Tags, tagsIn } from "./tags";
import { TopicPermissions } from "./topic-permissions";

export function UserPage({ name }: { name: string }) {
  const texts = t.value.admin.users;
  const load = (signal?: AbortSignal) => loadUser(name, signal);
  const live = useLive(load, "");
  const user = live.value;

  async function setTags(values: Values, { base }: Edit<User & Tagged>) {
    const tags = tagsIn(values);
    if (!await confirmLockOut(await previewTags(base, tags), t.value.forms.save)) return false;
    await changeTags(base, tags);
    return live.reload();
  }

  async function setPassword({ password = "" }: Values, { form }: Submission) {
    await changePassword(name, password);
    form.reset();
    live.reload();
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
            <EditForm name="user-tags" title={texts.tags} class="card" load={load} onSave={setTags}>
              {({ tags }) => <Tags of={tags} />}
            </EditForm>
            <div>
              <Form name="user-password" title={texts.passwordTitle} class="card" onSubmit={setPassword}>
                {/* So that a password manager knows whose password this is. */}
                <input hidden readOnly name="user" autocomplete="username" value={name} />
                <Field name="password" label={texts.newPassword} isSecret autocomplete="new-password" required hint={texts.passwordAbout} />
                <Submit action={texts.changePassword} done={t.value.forms.saved} />
              </Form>
              <LimitsCard of="user" name={name} />
            </div>
          </div>
          {user.tags.includes("protected") ? <p class="card">{texts.protected}</p> : (
            <section class="card danger-zone row">
              <ConfirmButton
                name="delete-user"
                action={texts.delete}
                question={texts.question(name)}
                onPreview={() => previewDeletion(user).then(({ warnings = [] }) => ({ warnings }))}
                onConfirm={async () => { await deleteUser(user); location.hash = linkTo(["admin", "users"]); }}
              />
              <span class="hint">{texts.deleteAbout}</span>
            </section>
          )}
        </>
      )}
    </>
  );
}
