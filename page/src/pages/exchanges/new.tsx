/** Declares an exchange, and opens its page. The form offers the arguments of the selected type. */
import { useState } from "preact/hooks";
import { declareExchange } from "../../api/exchanges";
import { linkTo } from "../../state/router";
import { formValues, useAction } from "../../hooks/action";
import { t } from "../../i18n";
import { ArgumentField } from "./argument-field";
import { argumentsOf, TYPES, type ExchangeType } from "./types";
import { useAccess } from "../../hooks/access";
import { VhostSelect } from "../../components/vhost-select";

export function NewExchange() {
  const { new: texts, types, flags } = t.value.exchanges;
  const [type, setType] = useState<ExchangeType>("direct");
  const { error, run } = useAction();
  const vhosts = useAccess().vhosts("configure");

  async function create(event: SubmitEvent) {
    const { name = "", vhost = "", durable, auto_delete, internal, ...fields } = formValues(event);
    const isCreated = await run(() => declareExchange(vhost, name, {
      type,
      durable: durable !== undefined,
      auto_delete: auto_delete !== undefined,
      internal: internal !== undefined,
      arguments: Object.fromEntries(
        argumentsOf(type).map((argument) => [argument.name, fields[argument.name]]).filter(([, value]) => value),
      ),
    }));
    if (isCreated) location.hash = linkTo(["exchanges", vhost, name]);
  }

  if (vhosts.length === 0) return null;
  return (
    <details class="new">
      <summary>{texts.title}</summary>
      <form class="card" aria-label={texts.title} onSubmit={create}>
        <div class="fields">
          <label>{texts.name}<input name="name" required maxLength={255} autocomplete="off" /></label>
          <VhostSelect label={texts.vhost} vhosts={vhosts} />
          <label>
            {texts.type}
            <select value={type} onChange={(event) => setType(event.currentTarget.value as ExchangeType)}>
              {TYPES.map((each) => <option key={each} value={each}>{each}</option>)}
            </select>
          </label>
          <p class="hint whole">{types[type]}</p>
          {argumentsOf(type).map((argument) => <ArgumentField key={argument.name} argument={argument} />)}
        </div>
        <div class="row">
          <label><input name="durable" type="checkbox" defaultChecked /> {texts.durable}</label>
          <label><input name="auto_delete" type="checkbox" /> {flags.autoDelete}</label>
          <label><input name="internal" type="checkbox" /> {flags.internal}</label>
        </div>
        <button type="submit" class="main">{texts.make}</button>
        <p role="alert" class="error">{error}</p>
      </form>
    </details>
  );
}
