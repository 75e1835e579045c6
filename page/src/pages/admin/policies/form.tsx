/** The policy form. It offers the keys that fit the policy's `apply-to`. */
import { useId, useState } from "preact/hooks";
import { numberOrText } from "../../../api/limits";
import { APPLY_TO, putPolicy, type Policy, type PolicyKind } from "../../../api/policies";
import { Field } from "../../../components/field";
import { PatternField } from "../../../components/pattern-field";
import { linkTo } from "../../../state/router";
import { formValues } from "../../../state/action";
import { t } from "../../../i18n";
import { FormCard } from "../form-card";
import { VhostField } from "../vhost-field";
import { SettingField } from "./setting-field";
import { definitionOf, settingsFor, toFieldText } from "./settings";

export function PolicyForm({ kind, policy }: { kind: PolicyKind; policy: Policy }) {
  const { policies: texts, save } = t.value.admin;
  const id = useId();
  const isNew = policy.name === "";
  const [vhost, setVhost] = useState(policy.vhost);
  const [applyTo, setApplyTo] = useState(policy["apply-to"]);
  const choices = APPLY_TO.filter((each) => kind === "policies" || each !== "exchanges");
  const settings = settingsFor(kind, applyTo);

  async function put(event: SubmitEvent) {
    const form = formValues(event);
    const name = isNew ? form["name"] ?? "" : policy.name;
    await putPolicy(kind, {
      vhost,
      name,
      pattern: form["pattern"],
      "apply-to": applyTo,
      priority: numberOrText(form["priority"] || "0"),
      definition: definitionOf(settings, form, policy.definition),
    });
    if (isNew) location.hash = linkTo(["admin", kind, vhost, name]);
  }

  return (
    <FormCard title={texts.what} action={save} onSave={put}>
      {(errors) => (
        <>
          <div class="columns tight">
            {isNew && <Field name="name" label={texts.name} required maxLength={255} />}
            {isNew && <VhostField value={vhost} onChange={setVhost} />}
            <PatternField
              name="pattern"
              label={texts.pattern}
              hint={texts.patternHint}
              value={policy.pattern}
              context={{ vhost, applyTo }}
              error={errors["pattern"]}
            />
            <div class="field">
              <label for={id}>{texts.applyTo}</label>
              <select id={id} value={applyTo} onChange={(event) => setApplyTo(event.currentTarget.value)}>
                {choices.map((each) => <option key={each} value={each}>{texts.targets[each]}</option>)}
              </select>
            </div>
            <Field
              name="priority"
              label={texts.priority}
              hint={texts.priorityHint}
              inputMode="numeric"
              defaultValue={String(policy.priority)}
              error={errors["priority"]}
            />
          </div>
          <h2>{texts.sets}</h2>
          <p class="hint">{texts.setsHint[kind]}</p>
          <div class="columns">
            {settings.map((each) => (
              <SettingField key={each.key} setting={each} value={toFieldText(each, policy.definition[each.key])} error={errors[each.key]} />
            ))}
          </div>
        </>
      )}
    </FormCard>
  );
}
