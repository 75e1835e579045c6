/** The keys that have no field of their own, one in each row. The last row is always empty. */
import { useContext, useState } from "preact/hooks";
import { Field } from "../../../components/field";
import { announceInput, FormAction } from "../../../hooks/form";
import { isRepeated } from "../../../hooks/action";
import { t } from "../../../i18n";
import { otherFields, toOtherText } from "./definition";

const EMPTY = { key: "", text: "" };

export function OtherKeys({ initial }: { initial: readonly [string, unknown][] }) {
  const texts = t.value.admin.policies.others;
  const [filled, setFilled] = useState(initial.map(([key, value]) => ({ key, text: toOtherText(value) })));
  // The node names an invalid value by its key.
  const errors = new Map(Object.entries(useContext(FormAction)!.fields));
  const rows = [...filled, EMPTY];

  function change(row: number, part: Partial<typeof EMPTY>) {
    const changed = [...filled];
    changed[row] = { ...rows[row]!, ...part };
    setFilled(changed);
  }

  function remove(row: number, button: HTMLElement) {
    announceInput(button);
    setFilled(filled.filter((_, each) => each !== row));
  }

  return (
    <fieldset class="setting-group">
      <legend>{texts.title}</legend>
      <p class="hint">{texts.about}</p>
      {rows.map(({ key, text }, row) => (
        <div key={row} class="columns other-key">
          <Field name={otherFields(row).key} label={texts.key} value={key} spellcheck={false} onInput={(event) => change(row, { key: event.currentTarget.value })} />
          <Field
            name={otherFields(row).value}
            label={texts.value}
            value={text}
            spellcheck={false}
            error={errors.get(key)}
            onInput={(event) => change(row, { text: event.currentTarget.value })}
          />
          {row < filled.length && (
            <button type="button" aria-label={`${texts.remove} ${key}`} onClick={(click) => isRepeated(click) || remove(row, click.currentTarget)}>{texts.remove}</button>
          )}
        </div>
      ))}
    </fieldset>
  );
}
