/** One policy, or a new one: for which queues and exchanges it is, and what it sets. */
import { deletePolicy, loadPolicy, previewDeletion, type Policy, type PolicyKind } from "../../../api/policies";
import { ConfirmButton } from "../../../components/confirm-button";
import { Copy } from "../../../components/copy";
import { LoadStatus } from "../../../components/load-status";
import { linkTo } from "../../../state/router";
import { useLive } from "../../../hooks/live";
import { t } from "../../../i18n";
import { PolicyForm } from "./form";

interface Props {
  kind: PolicyKind;
  vhost: string;
  name: string;
}

export function PolicyPage({ kind, vhost, name }: Props) {
  const texts = t.value.admin.policies;
  const live = useLive((signal) => loadPolicy(kind, vhost, name, signal), "", null);
  const policy = live.value;
  return (
    <>
      <h1>{name} <Copy text={name} /></h1>
      <p class="hint">{texts.where(texts.one[kind], vhost)}</p>
      <LoadStatus of={live} />
      {policy !== null && (
        <>
          <PolicyForm kind={kind} policy={policy} />
          <section class="card danger-zone row">
            <ConfirmButton
              action={texts.delete}
              question={texts.question(name)}
              onPreview={() => previewDeletion(kind, policy)}
              onConfirm={async () => { await deletePolicy(kind, policy); location.hash = linkTo(["admin", kind]); }}
            />
            <span class="hint">{texts.deleteAbout}</span>
          </section>
        </>
      )}
    </>
  );
}

const EMPTY: Policy = { vhost: "/", name: "", pattern: "", "apply-to": "queues", definition: {}, priority: 0 };

export function NewPolicyPage({ kind }: { kind: PolicyKind }) {
  return (
    <>
      <h1>{t.value.admin.policies.new[kind]}</h1>
      <PolicyForm kind={kind} policy={EMPTY} />
    </>
  );
}
