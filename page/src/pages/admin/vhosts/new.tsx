/** Adds a virtual host, and opens its page. */
import { addVhost } from "../../../api/vhosts";
import { Field } from "../../../components/field";
import { Form } from "../../../components/form";
import { NameField } from "../../../components/name-field";
import { Submit } from "../../../components/submit";
import type { Values } from "../../../hooks/form";
import { t } from "../../../i18n";
import { linkTo } from "../../../state/router";

export function NewVhost() {
  const texts = t.value.admin.vhosts;

  async function add({ name = "", description = "" }: Values) {
    await addVhost(name, description);
    location.hash = linkTo(["admin", "vhosts", name]);
  }

  return (
    <details class="new">
      <summary>{texts.new}</summary>
      <Form name="new-vhost" label={texts.new} class="card" onSubmit={add}>
        <div class="columns">
          <NameField label={texts.name} />
          <Field name="description" label={texts.description} />
        </div>
        <Submit action={texts.add} class="main" />
      </Form>
    </details>
  );
}
