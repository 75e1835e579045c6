/** The policy form. It offers the keys that fit the policy's `apply-to`. */
import { useId, useState } from "preact/hooks";
import type { PolicyFix } from "../../../api/effects";
import { numberOrText } from "../../../api/limits";
import { APPLY_TO, previewPolicy, putPolicy, type Policy, type PolicyKind } from "../../../api/policies";
import { Field } from "../../../components/field";
import { PatternField } from "../../../components/pattern-field";
import { linkTo } from "../../../state/router";
import { t } from "../../../i18n";
import { PreviewedForm } from "../previewed-form";
import { VhostField } from "../vhost-field";
import { SettingField } from "./setting-field";
import { definitionOf, grouped, settingsFor, toFieldText } from "./settings";

export function PolicyForm({ kind, policy }: { kind: PolicyKind; policy: Policy }) {
  const texts = t.value.admin.policies;
  const id = useId();
  const isNew = policy.name === "";
  const [vhost, setVhost] = useState(policy.vhost);
  const [applyTo, setApplyTo] = useState(policy["apply-to"]);
  const [name, setName] = useState(policy.name);
  const [priority, setPriority] = useState(String(policy.priority));
  // A fix replaces the fields of the definition, which keep their own values.
  const [draft, setDraft] = useState({ definition: policy.definition, revision: 0 });
  const choices = APPLY_TO.filter((each) => kind === "policies" || each !== "exchanges");
  const settings = settingsFor(kind, applyTo);

  function policyOf(form: Record<string, string>) {
    return {
      vhost,
      name,
      pattern: form["pattern"],
      "apply-to": applyTo,
      priority: numberOrText(priority || "0"),
      definition: definitionOf(settings, form, draft.definition),
    };
  }

  async function put(form: Record<string, string>) {
    const wanted = policyOf(form);
    await putPolicy(kind, wanted);
    if (isNew) location.hash = linkTo(["admin", kind, vhost, wanted.name]);
  }

  function takeFix(fix: PolicyFix) {
    setApplyTo(fix["apply-to"]);
    setPriority(String(fix.priority));
    setDraft({ definition: fix.definition, revision: draft.revision + 1 });
  }

  const rank = /^-?\d+$/.test(priority || "0") ? { policy: name, priority: priority || "0", isOperator: kind !== "policies" } : undefined;
  return (
    <PreviewedForm title={texts.what} onPreview={(form) => previewPolicy(kind, policyOf(form))} onFix={takeFix} onSave={put}>
      {(errors) => (
        <>
          <div class="columns tight">
            {isNew && <Field name="name" label={texts.name} required maxLength={255} value={name} onInput={(event) => setName(event.currentTarget.value)} />}
            {isNew && <VhostField value={vhost} onChange={setVhost} />}
            <PatternField
              name="pattern"
              label={texts.pattern}
              hint={texts.patternHint}
              value={policy.pattern}
              context={{ vhost, applyTo, rank }}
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
              value={priority}
              onInput={(event) => setPriority(event.currentTarget.value)}
              error={errors["priority"]}
            />
          </div>
          <h2>{texts.sets}</h2>
          <p class="hint">{texts.setsHint[kind]}</p>
          {grouped(settings).map(([group, members]) => (
            <fieldset key={`${group} ${draft.revision}`} class="setting-group">
              <legend>{texts.groups[group]}</legend>
              <div class="columns">
                {members.map((each) => (
                  <SettingField key={each.key} setting={each} value={toFieldText(each, draft.definition[each.key])} error={errors[each.key]} />
                ))}
              </div>
            </fieldset>
          ))}
        </>
      )}
    </PreviewedForm>
  );
}
