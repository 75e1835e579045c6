/** The field for one key of a policy. A duration, a size or a rate is repeated in words. */
import { useId, useState } from "preact/hooks";
import { Field } from "../../../components/field";
import { Meaning } from "../../../components/meaning";
import { t } from "../../../i18n";
import { takesUnit, type PolicySetting } from "./settings";

interface Props {
  setting: PolicySetting;
  /** Before the key, in the label. */
  prefix?: string;
  value: string;
  error: string | undefined;
}

export function SettingField({ setting, prefix = "", value: first, error = "" }: Props) {
  const { key, kind, choices } = setting;
  const id = useId();
  const [value, setValue] = useState(first);
  const about = t.value.admin.policies.settings[key];
  if (choices !== undefined) {
    return (
      <div class="field">
        <label for={id}>{prefix + key}</label>
        <select id={id} name={key} value={value} onChange={(event) => setValue(event.currentTarget.value)}>
          <option value="" />
          {choices.map((each) => <option key={each} value={each}>{each}</option>)}
        </select>
        <p class="hint">{about}</p>
        <p class="error" role="alert">{error}</p>
      </div>
    );
  }
  return (
    <Field
      name={key}
      label={prefix + key}
      value={value}
      inputMode={kind === "count" ? "numeric" : "text"}
      onInput={(event) => setValue(event.currentTarget.value)}
      hint={<>{about} {takesUnit(key) && <Meaning name={key} text={value} />}</>}
      error={error}
    />
  );
}
