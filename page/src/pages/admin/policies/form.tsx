/** The form of a policy. It has the settings that make sense for what the policy is for. */
import { useId, useState } from "preact/hooks";
import { numberOr } from "../../../api/limits";
import { APPLY_TO, putPolicy, type Policy, type PolicyKind } from "../../../api/policies";
import { Field } from "../../../components/field";
import { PatternField } from "../../../components/pattern-field";
import { to } from "../../../state/router";
import { textsOf } from "../../../state/action";
import { t } from "../../../i18n";
import { SavedForm } from "../form-card";
import { VhostField } from "../vhost-field";
import { SettingField } from "./setting-field";
import { definitionOf, settingsFor, written } from "./settings";

export function PolicyForm({ kind, policy }: { kind: PolicyKind; policy: Policy }) {
  const { policies: texts, save } = t.value.admin;
  const id = useId();
  const isNew = policy.name === "";
  const [vhost, setVhost] = useState(policy.vhost);
  const [applyTo, setApplyTo] = useState(policy["apply-to"]);
  const choices = APPLY_TO.filter((each) => kind === "policies" || each !== "exchanges");
  const settings = settingsFor(kind, applyTo);

  async function put(event: SubmitEvent) {
    const form = textsOf(event);
    const name = isNew ? form["name"] ?? "" : policy.name;
    await putPolicy(kind, {
      vhost,
      name,
      pattern: form["pattern"],
      "apply-to": applyTo,
      priority: numberOr(form["priority"] || "0"),
      definition: definitionOf(settings, form, policy.definition),
    });
    if (isNew) location.hash = to(["admin", kind, vhost, name]);
  }

  return (
    <SavedForm title={texts.what} deed={save} onSave={put}>
      {(wrong) => (
        <>
          <div class="columns tight">
            {isNew && <Field name="name" label={texts.name} required maxLength={255} />}
            {isNew && <VhostField value={vhost} onChange={setVhost} />}
            <PatternField
              name="pattern"
              label={texts.pattern}
              hint={texts.patternHint}
              value={policy.pattern}
              place={{ vhost, applyTo }}
              error={wrong["pattern"]}
            />
            <div class="field">
              <label for={id}>{texts.applyTo}</label>
              <select id={id} value={applyTo} onChange={(event) => setApplyTo(event.currentTarget.value)}>
                {choices.map((each) => <option key={each} value={each}>{texts.things[each]}</option>)}
              </select>
            </div>
            <Field
              name="priority"
              label={texts.priority}
              hint={texts.priorityHint}
              inputMode="numeric"
              defaultValue={String(policy.priority)}
              error={wrong["priority"]}
            />
          </div>
          <h2>{texts.sets}</h2>
          <p class="hint">{texts.setsHint[kind]}</p>
          <div class="columns">
            {settings.map((each) => (
              <SettingField key={each.key} setting={each} value={written(each, policy.definition[each.key])} error={wrong[each.key]} />
            ))}
          </div>
        </>
      )}
    </SavedForm>
  );
}
