/** Adds a user, and opens the user's page, where permissions are given. */
import { addUser } from "../../../api/users";
import { Field } from "../../../components/field";
import { linkTo } from "../../../state/router";
import { formValues, useAction } from "../../../hooks/action";
import { t } from "../../../i18n";
import { Tags, tagsIn } from "./tags";

export function NewUser() {
  const texts = t.value.admin.users;
  const { error, state, run } = useAction();

  async function add(event: SubmitEvent) {
    const { name = "", password = "", ...tags } = formValues(event);
    if (await run(() => addUser(name, password, tagsIn(tags)))) location.hash = linkTo(["admin", "users", name]);
  }

  return (
    <details class="new">
      <summary>{texts.new}</summary>
      <form class="card" onSubmit={add}>
        <div class="columns">
          <Field name="name" label={texts.name} required maxLength={255} />
          <Field name="password" label={texts.password} isSecret autocomplete="new-password" hint={texts.passwordHint} />
        </div>
        <Tags of={[]} isTitled />
        <div class="row">
          <button type="submit" class="main" disabled={state === "busy"}>{texts.add}</button>
          <span role="alert" class="error">{error}</span>
        </div>
      </form>
    </details>
  );
}
