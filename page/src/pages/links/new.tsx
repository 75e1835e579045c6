/** Adds a shovel. It asks first if the node finds a likely mistake in it. */
import { useState } from "preact/hooks";
import { addShovel, previewShovel } from "../../api/links";
import { confirm } from "../../components/confirm-dialog";
import { Form } from "../../components/form";
import { NameField } from "../../components/name-field";
import { Submit } from "../../components/submit";
import { Warnings } from "../../components/warnings";
import { t } from "../../i18n";
import { useAccess } from "../../hooks/access";
import type { Values } from "../../hooks/form";
import { isAdministrator, isPolicymaker } from "../../state/session";
import { VhostField } from "../admin/vhost-field";
import { EndFields } from "./end-fields";

export function NewShovel({ onAdded }: { onAdded: () => void }) {
  const texts = t.value.links.new;
  const [vhost, setVhost] = useState("/");
  const [added, setAdded] = useState(0); // a new key empties the fields, whose URIs have passwords
  const hasVhost = useAccess().vhosts().length > 0;

  async function add({ name = "", vhost: _vhost, ...fields }: Values) {
    const here = `amqp:///${encodeURIComponent(vhost)}`;
    const filled = Object.entries(fields).filter(([, text]) => text !== "");
    const value = { "src-uri": here, "dest-uri": here, ...Object.fromEntries(filled) };
    const { warnings = [] } = await previewShovel(vhost, name, value);
    const question = { text: texts.doubt(name), action: texts.addAnyway, details: <Warnings of={warnings} /> };
    if (warnings.length > 0 && !await confirm(question)) return false;
    await addShovel(vhost, name, value);
    setAdded(added + 1);
    onAdded();
    return true;
  }

  if (!isAdministrator() && !(isPolicymaker() && hasVhost)) return null;
  return (
    <details class="new">
      <summary>{texts.title}</summary>
      <Form name="new-shovel" class="card" title={texts.title} onSubmit={add}>
        <div key={added}>
          <div class="columns">
            <NameField label={texts.name} />
            <VhostField value={vhost} onChange={setVhost} />
          </div>
          <EndFields end="src" />
          <EndFields end="dest" />
          <label class="check"><input type="checkbox" name="src-delete-after" value="queue-length" /> {texts.once}</label>
        </div>
        <Submit action={texts.add} done={texts.added} />
      </Form>
    </details>
  );
}
