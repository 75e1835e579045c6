/** Adds a shovel. */
import { useState } from "preact/hooks";
import { hasShovel, putShovel } from "../../api/links";
import { Field } from "../../components/field";
import { t } from "../../i18n";
import { useAccess } from "../../hooks/access";
import { formValues } from "../../hooks/action";
import { isAdministrator, isPolicymaker } from "../../state/session";
import { FormCard } from "../admin/form-card";
import { VhostField } from "../admin/vhost-field";
import { EndFields } from "./end-fields";

export function NewShovel({ onAdded }: { onAdded: () => void }) {
  const texts = t.value.links.new;
  const [vhost, setVhost] = useState("/");
  const [added, setAdded] = useState(0); // a new key empties the fields, whose URIs have passwords
  const hasVhost = useAccess().vhosts().length > 0;

  async function add(event: SubmitEvent) {
    const { name = "", ...fields } = formValues(event);
    if (await hasShovel(vhost, name)) throw new Error(texts.exists);
    const here = `amqp:///${encodeURIComponent(vhost)}`;
    const filled = Object.entries(fields).filter(([, value]) => value !== "");
    await putShovel(vhost, name, { "src-uri": here, "dest-uri": here, ...Object.fromEntries(filled) });
    setAdded(added + 1);
    onAdded();
  }

  if (!isAdministrator() && !(isPolicymaker() && hasVhost)) return null;
  return (
    <details class="new">
      <summary>{texts.title}</summary>
      <FormCard title={texts.title} action={texts.add} onSave={add}>
        {() => (
          <div key={added}>
            <div class="columns">
              <Field name="name" label={texts.name} required maxLength={255} />
              <VhostField value={vhost} onChange={setVhost} />
            </div>
            <EndFields end="src" />
            <EndFields end="dest" />
            <label class="check"><input type="checkbox" name="src-delete-after" value="queue-length" /> {texts.once}</label>
          </div>
        )}
      </FormCard>
    </details>
  );
}
