/** One user: what it may do, its password, tags and limits. */
import { changePassword, changeTags, deleteUser, loadUser } from "../../../api/users";
import { Careful } from "../../../components/confirm-button";
import { Copy } from "../../../components/copy";
import { Field } from "../../../components/field";
import { Freshness } from "../../../components/load-status";
import { to } from "../../../state/router";
import { textsOf } from "../../../state/action";
import { useLive } from "../../../state/live";
import { t } from "../../../i18n";
import { LimitsCard } from "../limits";
import { Permissions } from "./permissions";
import { SavedForm } from "../form-card";
import { Tags, tagsIn } from "./tags";
import { Topics } from "./topic-permissions";

export function UserPage({ name }: { name: string }) {
  const texts = t.value.admin.users;
  const live = useLive((signal) => loadUser(name, signal), "", null);
  const user = live.value;

  async function setPassword(event: SubmitEvent) {
    const form = event.currentTarget as HTMLFormElement;
    await changePassword(name, textsOf(event)["password"] ?? "");
    form.reset();
  }

  return (
    <>
      <h1>{name} <Copy text={name} /></h1>
      <Freshness of={live} />
      {user !== null && (
        <>
          <Permissions user={name} />
          <Topics user={name} />
          <div class="beside loose">
            <SavedForm title={texts.tags} deed={t.value.admin.save} onSave={(event) => changeTags(name, tagsIn(textsOf(event)))}>
              {() => <Tags of={user.tags} />}
            </SavedForm>
            <div>
              <SavedForm title={texts.passwordTitle} deed={texts.changePassword} onSave={setPassword}>
                {() => (
                  <>
                    {/* So that a password manager knows whose password this is. */}
                    <input hidden readOnly name="user" autocomplete="username" value={name} />
                    <Field name="password" label={texts.newPassword} isSecret autocomplete="new-password" required hint={texts.passwordAbout} />
                  </>
                )}
              </SavedForm>
              <LimitsCard of="user" name={name} />
            </div>
          </div>
          <section class="card apart row">
            <Careful
              deed={texts.delete}
              question={texts.question(name)}
              onYes={async () => { await deleteUser(name); location.hash = to(["admin", "users"]); }}
            />
            <span class="hint">{texts.deleteAbout}</span>
          </section>
        </>
      )}
    </>
  );
}
