/** Changes one argument of a running queue. */
import { useId, useState } from "preact/hooks";
import { argumentChange, loadQueue, type Queue } from "../../api/queues";
import { EditForm } from "../../components/edit-form";
import { usePreview } from "../../components/preview";
import { t } from "../../i18n";
import { definitionOf } from "../admin/policies/definition";
import { SettingField } from "../admin/policies/setting-field";
import { grouped, settingsFor } from "../admin/policies/settings";

export function ChangeArgument({ queue, onChange }: { queue: Queue; onChange: () => void }) {
  const texts = t.value.admin.liveArguments;
  const id = useId();
  const [isOpen, setOpen] = useState(false);
  const preview = usePreview();
  const settings = settingsFor("change", queue.type === "stream" ? "streams" : "classic_queues");
  const [key, setKey] = useState<string>(settings[0]!.key);
  const setting = settings.find((each) => each.key === key) ?? settings[0]!;
  const name = `x-${setting.key}`;
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>{texts.open}</summary>
      {isOpen && (
        <div class="live-argument">
          <p class="hint">{texts.about}</p>
          <div class="field">
            <label for={id}>{texts.argument}</label>
            <select id={id} value={setting.key} onInput={(event) => { setKey(event.currentTarget.value); preview.clear(); }}>
              {grouped(settings).map(([group, members]) => (
                <optgroup key={group} label={t.value.admin.policies.groups[group]}>
                  {members.map((each) => <option key={each.key} value={each.key}>x-{each.key}</option>)}
                </optgroup>
              ))}
            </select>
          </div>
          <EditForm
            key={name}
            name="change-argument"
            label={texts.title}
            load={(signal) => loadQueue(queue.vhost, queue.name, signal)}
            onSave={async (values, edit) => {
              const value = definitionOf(values, {}, "x-")[name] ?? null;
              return await preview.submit(argumentChange(edit.base, name, value), edit) && onChange();
            }}
            onInput={preview.clear}
            buttons={preview.button}
          >
            {(base) => <><SettingField setting={setting} prefix="x-" initial={changedValue(base, setting.key)} />{preview.effects}</>}
          </EditForm>
        </div>
      )}
    </details>
  );
}

/** The value that an earlier change has set, also if a policy overrides it. */
function changedValue({ settings }: Queue, key: string): unknown {
  const inForce = settings[key];
  return [inForce, ...(inForce?.overrides ?? [])].find((each) => each?.source === "change")?.value;
}
