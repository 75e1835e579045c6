/** Adds a virtual host, and opens its page. */
import { putVhost } from "../../../api/vhosts";
import { Field } from "../../../components/field";
import { linkTo } from "../../../state/router";
import { formValues } from "../../../hooks/action";
import { t } from "../../../i18n";
import { FormCard } from "../form-card";

export function NewVhost() {
  const texts = t.value.admin.vhosts;
  async function add(event: SubmitEvent) {
    const { name = "", description = "" } = formValues(event);
    await putVhost(name, description);
    location.hash = linkTo(["admin", "vhosts", name]);
  }
  return (
    <details class="new">
      <summary>{texts.new}</summary>
      <FormCard title={texts.new} action={texts.add} onSave={add}>
        {() => (
          <div class="columns">
            <Field name="name" label={texts.name} required maxLength={255} />
            <Field name="description" label={texts.description} />
          </div>
        )}
      </FormCard>
    </details>
  );
}
