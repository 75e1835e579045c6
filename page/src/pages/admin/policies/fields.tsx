/** The fields of a policy. They offer the keys that fit its `apply-to`. */
import type { Ref } from "preact";
import { useId, useImperativeHandle, useRef, useState } from "preact/hooks";
import type { PolicyFix } from "../../../api/effects";
import { numberOrText } from "../../../api/limits";
import { APPLY_TO, type Policy, type PolicyBody, type PolicyKind } from "../../../api/policies";
import { Field } from "../../../components/field";
import { NameField } from "../../../components/name-field";
import { PatternField } from "../../../components/pattern-field";
import { announceInput, type Values } from "../../../hooks/form";
import { t } from "../../../i18n";
import { VhostField } from "../vhost-field";
import { definitionOf } from "./definition";
import { DefinitionFields } from "./definition-fields";
import { settingsFor } from "./settings";

export type TakeFix = (fix: PolicyFix) => void;

interface Props {
  kind: PolicyKind;
  /** Without a name, it is a new one. */
  policy: Policy;
  /** Gets the function that fills a fix into the fields. */
  fixRef: Ref<TakeFix>;
}

export function PolicyFields({ kind, policy, fixRef }: Props) {
  const texts = t.value.admin.policies;
  const id = useId();
  const scope = useRef<HTMLDivElement>(null);
  const isNew = policy.name === "";
  const [vhost, setVhost] = useState(policy.vhost);
  const [applyTo, setApplyTo] = useState(policy["apply-to"]);
  const [name, setName] = useState(policy.name);
  const [priority, setPriority] = useState(String(policy.priority));
  // A fix replaces the fields of the definition, which keep their own values.
  const [draft, setDraft] = useState({ definition: policy.definition, revision: 0 });
  const choices = APPLY_TO.filter((each) => kind === "policies" || each !== "exchanges" || each === policy["apply-to"]);

  useImperativeHandle(fixRef, () => (fix) => {
    announceInput(scope.current!);
    setApplyTo(fix["apply-to"]);
    setPriority(String(fix.priority));
    setDraft({ definition: fix.definition, revision: draft.revision + 1 });
  });

  const rank = /^-?\d+$/.test(priority || "0") ? { policy: name, priority: priority || "0", isOperator: kind !== "policies" } : undefined;
  return (
    <>
      <div ref={scope} class="columns tight">
        {isNew && <NameField label={texts.name} onInput={(event) => setName(event.currentTarget.value)} />}
        {isNew && <VhostField value={vhost} onChange={setVhost} />}
        <input type="hidden" name="vhost" value={vhost} />
        <PatternField name="pattern" label={texts.pattern} hint={texts.patternHint} value={policy.pattern} context={{ vhost, applyTo, rank }} />
        <div class="field">
          <label for={id}>{texts.applyTo}</label>
          <select id={id} name="apply-to" value={applyTo} onInput={(event) => setApplyTo(event.currentTarget.value)}>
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
        />
      </div>
      <h2>{texts.sets}</h2>
      <p class="hint">{texts.setsHint[kind]}</p>
      <DefinitionFields key={draft.revision} offered={settingsFor(kind, applyTo)} initial={draft.definition} />
    </>
  );
}

/** The policy that the fields describe, which have begun with `before`. */
export function policyOf(values: Values, before: Policy): PolicyBody {
  const definition = definitionOf(values, before.definition);
  if (Object.keys(definition).length === 0) throw new Error(t.value.admin.policies.empty);
  // An input drops line breaks.
  const isSamePattern = values["pattern"] === before.pattern.replace(/[\r\n]/g, "");
  return {
    vhost: values["vhost"]!,
    name: values["name"] ?? before.name,
    pattern: isSamePattern ? before.pattern : values["pattern"],
    "apply-to": values["apply-to"],
    priority: numberOrText(values["priority"] || "0"),
    definition,
  };
}
