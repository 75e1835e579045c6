/** The policy form. It offers the keys that fit the policy's `apply-to`. */
import { useId, useState } from "preact/hooks";
import { numberOrText } from "../../../api/limits";
import { APPLY_TO, previewPolicy, putPolicy, type Policy, type PolicyKind } from "../../../api/policies";
import { Field } from "../../../components/field";
import { PatternField } from "../../../components/pattern-field";
import { linkTo } from "../../../state/router";
import { t } from "../../../i18n";
import { PreviewedForm } from "../previewed-form";
import { VhostField } from "../vhost-field";
import { SettingField } from "./setting-field";
import { definitionOf, settingsFor, toFieldText } from "./settings";

export function PolicyForm({ kind, policy }: { kind: PolicyKind; policy: Policy }) {
  const texts = t.value.admin.policies;
  const id = useId();
  const isNew = policy.name === "";
  const [vhost, setVhost] = useState(policy.vhost);
  const [applyTo, setApplyTo] = useState(policy["apply-to"]);
  const choices = APPLY_TO.filter((each) => kind === "policies" || each !== "exchanges");
  const settings = settingsFor(kind, applyTo);

  function policyOf(form: Record<string, string>) {
    return {
      vhost,
      name: isNew ? form["name"] ?? "" : policy.name,
      pattern: form["pattern"],
      "apply-to": applyTo,
      priority: numberOrText(form["priority"] || "0"),
      definition: definitionOf(settings, form, policy.definition),
    };
  }

  async function put(form: Record<string, string>) {
    const wanted = policyOf(form);
    await putPolicy(kind, wanted);
    if (isNew) location.hash = linkTo(["admin", kind, vhost, wanted.name]);
  }

  return (
    <PreviewedForm title={texts.what} onPreview={(form) => previewPolicy(kind, policyOf(form))} onSave={put}>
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
    </PreviewedForm>
  );
}
