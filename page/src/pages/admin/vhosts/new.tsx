/** Adds a virtual host, and opens its page. */
import { putVhost } from "../../../api/vhosts";
import { Field } from "../../../components/field";
import { to } from "../../../state/router";
import { textsOf } from "../../../state/action";
import { t } from "../../../i18n";
import { SavedForm } from "../form-card";

export function NewVhost() {
  const texts = t.value.admin.vhosts;
  async function add(event: SubmitEvent) {
    const { name = "", description = "" } = textsOf(event);
    await putVhost(name, description);
    location.hash = to(["admin", "vhosts", name]);
  }
  return (
    <details class="new">
      <summary>{texts.new}</summary>
      <SavedForm title={texts.new} deed={texts.add} onSave={add}>
        {() => (
          <div class="columns">
            <Field name="name" label={texts.name} required maxLength={255} />
            <Field name="description" label={texts.description} />
          </div>
        )}
      </SavedForm>
    </details>
  );
}
