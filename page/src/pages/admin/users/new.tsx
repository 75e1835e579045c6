/** Adds a user, and opens the user's page, where permissions are given. */
import { addUser } from "../../../api/users";
import { Field } from "../../../components/field";
import { Form } from "../../../components/form";
import { NameField } from "../../../components/name-field";
import { Submit } from "../../../components/submit";
import { invalidFields, type Values } from "../../../hooks/form";
import { t } from "../../../i18n";
import { linkTo } from "../../../state/router";
import { Tags, tagsIn } from "./tags";

export function NewUser() {
  const texts = t.value.admin.users;

  async function add({ name = "", password = "", ...tags }: Values) {
    // Basic authentication and URLs end the name at a colon. The name of a certificate may have one.
    if (name.includes(":") && password !== "") throw invalidFields({ name: texts.colon });
    await addUser(name, password, tagsIn(tags));
    location.hash = linkTo(["admin", "users", name]);
  }

  return (
    <details class="new">
      <summary>{texts.new}</summary>
      <Form name="new-user" label={texts.new} class="card" onSubmit={add}>
        <div class="columns">
          <NameField label={texts.name} />
          <Field name="password" label={texts.password} isSecret autocomplete="new-password" hint={texts.passwordHint} />
        </div>
        <Tags of={[]} isTitled />
        <Submit action={texts.add} class="main" />
      </Form>
    </details>
  );
}
