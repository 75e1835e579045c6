/** Changes one argument of a running queue. */
import { useId, useState } from "preact/hooks";
import { changeQueue, previewQueueChange, type Queue } from "../../api/queues";
import { t } from "../../i18n";
import { SettingField } from "../admin/policies/setting-field";
import { definitionOf, grouped, settingsFor, toFieldText } from "../admin/policies/settings";
import { PreviewedForm } from "../admin/previewed-form";

export function ChangeArgument({ queue, onChange }: { queue: Queue; onChange: () => void }) {
  const texts = t.value.admin.liveArguments;
  const id = useId();
  const [isOpen, setOpen] = useState(false);
  const isStream = queue.type === "stream";
  const settings = settingsFor("policies", isStream ? "streams" : "classic_queues").filter((each) => each.isLive);
  const [key, setKey] = useState<string>(settings[0]!.key);
  const setting = settings.find((each) => each.key === key)!;
  const current = queue.settings[key];
  const argumentsOf = (form: Record<string, string>) => ({ [`x-${key}`]: definitionOf([setting], form, {})[key] ?? null });
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>{texts.open}</summary>
      {isOpen && (
        <PreviewedForm
          title={texts.title}
          isInner
          onPreview={(form) => previewQueueChange(queue, argumentsOf(form))}
          onSave={(form) => changeQueue(queue, argumentsOf(form)).then(onChange)}
        >
          {() => (
            <>
              <p class="hint">{texts.about}</p>
              <div class="columns tight">
                <div class="field">
                  <label for={id}>{texts.argument}</label>
                  <select id={id} value={key} onChange={(event) => setKey(event.currentTarget.value)}>
                    {grouped(settings).map(([group, members]) => (
                      <optgroup key={group} label={t.value.admin.policies.groups[group]}>
                        {members.map((each) => <option key={each.key} value={each.key}>x-{each.key}</option>)}
                      </optgroup>
                    ))}
                  </select>
                </div>
                <SettingField key={key} setting={setting} prefix="x-" value={toFieldText(setting, current?.source === "change" ? current.value : undefined)} error="" />
              </div>
            </>
          )}
        </PreviewedForm>
      )}
    </details>
  );
}
