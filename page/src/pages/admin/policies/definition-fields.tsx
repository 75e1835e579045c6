/** The fields for a policy's definition, or a queue's arguments. What has a value is always shown, so nothing is saved or dropped unseen. */
import { useState } from "preact/hooks";
import { t } from "../../../i18n";
import type { Definition } from "./definition";
import { OtherKeys } from "./other-keys";
import { SettingField } from "./setting-field";
import { grouped, SETTINGS, type Setting } from "./settings";

interface Props {
  /** The settings that have a field even if they have no value. */
  offered: readonly Setting[];
  initial?: Definition;
  /** Before each setting's key. */
  prefix?: string;
}

export function DefinitionFields({ offered, initial = {}, prefix = "" }: Props) {
  const [used, setUsed] = useState(Object.keys(initial));
  const shown = SETTINGS.filter((each) => offered.includes(each) || used.includes(prefix + each.key));
  const others = Object.entries(initial).filter(([name]) => !SETTINGS.some((each) => prefix + each.key === name));

  function noteInput(event: Event) {
    const { name } = event.target as HTMLInputElement;
    if (!used.includes(name)) setUsed([...used, name]);
  }

  return (
    <>
      {grouped(shown).map(([group, members]) => (
        <fieldset key={group} class="setting-group" onInput={noteInput}>
          <legend>{t.value.admin.policies.groups[group]}</legend>
          <div class="columns">
            {members.map((each) => <SettingField key={each.key} setting={each} prefix={prefix} initial={initial[prefix + each.key]} />)}
          </div>
        </fieldset>
      ))}
      <OtherKeys initial={others} />
    </>
  );
}
