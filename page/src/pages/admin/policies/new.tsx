/** Adds a policy, and opens its page. */
import { useRef } from "preact/hooks";
import { policyChange, type Policy, type PolicyKind } from "../../../api/policies";
import { Form, type Submission } from "../../../components/form";
import { usePreview } from "../../../components/preview";
import { Submit } from "../../../components/submit";
import type { Values } from "../../../hooks/form";
import { t } from "../../../i18n";
import { linkTo } from "../../../state/router";
import { PolicyFields, policyOf, type TakeFix } from "./fields";

const EMPTY: Policy = { vhost: "/", name: "", pattern: "", "apply-to": "queues", definition: {}, priority: 0 };

export function NewPolicyPage({ kind }: { kind: PolicyKind }) {
  const texts = t.value.admin.policies;
  const takeFix = useRef<TakeFix>(null);
  const preview = usePreview((fix) => takeFix.current?.(fix));

  async function create(values: Values, submission: Submission) {
    const policy = policyOf(values, EMPTY);
    const isMade = await preview.submit(policyChange(kind, policy, { isNew: true }), submission);
    if (isMade) location.hash = linkTo(["admin", kind, policy.vhost, policy.name]);
    return isMade;
  }

  return (
    <>
      <h1>{texts.new[kind]}</h1>
      <Form name="new-policy" title={texts.what} class="card" onSubmit={create} onInput={preview.clear}>
        <PolicyFields kind={kind} policy={EMPTY} fixRef={takeFix} />
        {preview.effects}
        <Submit action={t.value.forms.save}>{preview.button}</Submit>
      </Form>
    </>
  );
}
