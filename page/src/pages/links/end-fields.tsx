/** The fields of one end of a new shovel. Their names are the keys of its parameter. */
import { useId, useState } from "preact/hooks";
import { Field } from "../../components/field";
import { t } from "../../i18n";

const KINDS = ["queue", "exchange", "address"] as const;
type Kind = (typeof KINDS)[number];

export function EndFields({ end }: { end: "src" | "dest" }) {
  const texts = t.value.links.new;
  const id = useId();
  const [kind, setKind] = useState<Kind>("queue");
  return (
    <fieldset class="tags">
      <legend>{texts.ends[end]}</legend>
      <div class="columns">
        <Field name={`${end}-uri`} label={texts.uri} hint={texts.uriHint} spellcheck={false} />
        <div class="field">
          <label for={id}>{texts.kind}</label>
          <select id={id} value={kind} onChange={(event) => setKind(event.currentTarget.value as Kind)}>
            {KINDS.map((each) => <option key={each} value={each}>{texts.kinds[each]}</option>)}
          </select>
        </div>
        <Field name={`${end}-${kind}`} label={texts.kinds[kind]} hint={kind === "queue" && texts.queueHint} required maxLength={255} />
        {kind === "address" && <input type="hidden" name={`${end}-protocol`} value="amqp10" />}
        {kind === "exchange" && <Field name={`${end}-exchange-key`} label={texts.keys[end]} hint={texts.keyHints[end]} maxLength={255} />}
      </div>
    </fieldset>
  );
}
