/** Declares an exchange, and opens its page. The form offers the arguments of the selected type. */
import { useState } from "preact/hooks";
import { exchangeDeclaration } from "../../api/exchanges";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { useAccess } from "../../hooks/access";
import type { Values } from "../../hooks/form";
import { Field } from "../../components/field";
import { Form, type Submission } from "../../components/form";
import { NameField } from "../../components/name-field";
import { usePreview } from "../../components/preview";
import { SelectField } from "../../components/select-field";
import { Submit } from "../../components/submit";
import { argumentsOf, TYPES, type ExchangeType } from "./types";

export function NewExchange() {
  const { new: texts, types, flags, arguments: labels } = t.value.exchanges;
  const [type, setType] = useState<ExchangeType>("direct");
  const preview = usePreview();
  const vhosts = useAccess().vhosts("configure");

  async function create(values: Values, submission: Submission) {
    const { name = "", vhost = "" } = values;
    const declaration = exchangeDeclaration(vhost, name, {
      type,
      durable: "durable" in values,
      auto_delete: "auto_delete" in values,
      internal: "internal" in values,
      arguments: Object.fromEntries(argumentsOf(type).map((each) => [each.name, values[each.name]]).filter(([, value]) => value)),
    });
    const isMade = await preview.submit(declaration, submission);
    if (isMade) location.hash = linkTo(["exchanges", vhost, name]);
    return isMade;
  }

  if (vhosts.length === 0) return null;
  return (
    <details class="new">
      <summary>{texts.title}</summary>
      <Form name="new-exchange" label={texts.title} class="card" onSubmit={create}>
        <div class="columns">
          <NameField label={texts.name} />
          <SelectField name="vhost" label={texts.vhost} choices={vhosts} />
          <SelectField name="type" label={texts.type} choices={TYPES} hint={types[type]} onInput={setType} />
          {argumentsOf(type).map(({ name, choices }) => choices === undefined
            ? <Field key={name} name={name} label={labels[name]} maxLength={255} />
            : <SelectField key={name} name={name} label={labels[name]} choices={choices} />)}
        </div>
        <div class="row">
          <label><input name="durable" type="checkbox" defaultChecked /> {texts.durable}</label>
          <label><input name="auto_delete" type="checkbox" /> {flags.autoDelete}</label>
          <label><input name="internal" type="checkbox" /> {flags.internal}</label>
        </div>
        <Submit action={texts.make} class="main" />
      </Form>
    </details>
  );
}
