/** The field for one key of a policy, or one argument. A duration, a size or a rate is repeated in words. */
import { useState } from "preact/hooks";
import { Field } from "../../../components/field";
import { Meaning } from "../../../components/meaning";
import { SelectField } from "../../../components/select-field";
import { t } from "../../../i18n";
import { toFieldText } from "./definition";
import { takesUnit, type Setting } from "./settings";

interface Props {
  setting: Setting;
  /** Before the key, in the field's name and label. */
  prefix: string;
  initial: unknown;
}

export function SettingField({ setting, prefix, initial }: Props) {
  const { key, kind, choices } = setting;
  const name = prefix + key;
  const [text, setText] = useState(toFieldText(setting, initial));
  const about = t.value.admin.policies.settings[key];
  if (choices !== undefined) {
    return <SelectField name={name} label={name} choices={[...new Set(["", ...choices, text])]} initial={text} hint={about} />;
  }
  return (
    <Field
      name={name}
      label={name}
      value={text}
      inputMode={kind === "count" ? "numeric" : "text"}
      onInput={(event) => setText(event.currentTarget.value)}
      hint={<>{about} {takesUnit(key) && <Meaning name={key} text={text} />}</>}
    />
  );
}
