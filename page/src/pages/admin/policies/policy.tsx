/** One policy: for which queues and exchanges it is, and what it sets. */
import { useRef } from "preact/hooks";
import type { Tagged } from "../../../api/client";
import { loadPolicy, policyChange, policyDeletion, type Policy, type PolicyKind } from "../../../api/policies";
import { ConfirmButton } from "../../../components/confirm-button";
import { Copy } from "../../../components/copy";
import { EditForm } from "../../../components/edit-form";
import { usePreview } from "../../../components/preview";
import { linkTo } from "../../../state/router";
import { t } from "../../../i18n";
import { PolicyFields, policyOf, type TakeFix } from "./fields";

interface Props {
  kind: PolicyKind;
  vhost: string;
  name: string;
}

export function PolicyPage({ kind, vhost, name }: Props) {
  const texts = t.value.admin.policies;
  const takeFix = useRef<TakeFix>(null);
  const preview = usePreview((fix) => takeFix.current?.(fix));

  function dangerZone(policy: Policy & Tagged) {
    const deletion = policyDeletion(kind, policy);
    return (
      <section class="card danger-zone row">
        <ConfirmButton
          name="delete-policy"
          action={texts.delete}
          question={texts.question(name, vhost)}
          onPreview={deletion.preview}
          onConfirm={async () => { await deletion.make(); location.hash = linkTo(["admin", kind]); }}
        />
        <span class="hint">{texts.deleteAbout}</span>
      </section>
    );
  }

  return (
    <>
      <h1>{name} <Copy text={name} /></h1>
      <p class="hint">{texts.where(texts.one[kind], vhost)}</p>
      <EditForm
        name="edit-policy"
        title={texts.what}
        class="card"
        load={(signal) => loadPolicy(kind, vhost, name, signal)}
        onSave={(values, edit) => preview.submit(policyChange(kind, policyOf(values, edit.base), { ifMatch: edit.base.etag }), edit)}
        onInput={preview.clear}
        buttons={preview.button}
        below={dangerZone}
      >
        {(policy) => <><PolicyFields kind={kind} policy={policy} fixRef={takeFix} />{preview.effects}</>}
      </EditForm>
    </>
  );
}
