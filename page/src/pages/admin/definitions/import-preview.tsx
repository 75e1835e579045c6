/** The dry run of a file, the button that applies it, and what has come of that. */
import { useState } from "preact/hooks";
import { ApiError } from "../../../api/client";
import { importDefinitions, planImport, type Change, type Plan } from "../../../api/definitions";
import { ActionButton } from "../../../components/action-button";
import { useLive } from "../../../hooks/live";
import { t } from "../../../i18n";
import { errorMessage } from "../../../i18n/error-message";
import { confirmLockOut } from "../lock-out";
import { hasSameChanges, splitChanges } from "./diff";
import { PlanView } from "./plan";

interface Result {
  /** With only the changes that were made. */
  plan: Plan;
  missing: Change[];
  /** Why some are missing. */
  reason: string;
}

export function ImportPreview({ file, vhost }: { file: Promise<Blob>; vhost: string }) {
  const texts = t.value.admin.definitions;
  const dryRun = async () => planImport(await file, vhost);
  const first = useLive(dryRun, "", null);
  const [renewed, setRenewed] = useState<Plan | null>(null);
  const [result, setResult] = useState<Result | null>(null);
  const preview = renewed ?? first.value;

  async function apply(shown: Plan): Promise<boolean> {
    if (!await confirmLockOut(shown, texts.go)) return false;
    const plan = await dryRun();
    if (!hasSameChanges(plan, shown)) {
      setRenewed(plan);
      throw new Error(texts.outdated);
    }
    try {
      await importDefinitions(await file, vhost);
      setResult({ plan, missing: [], reason: "" });
    } catch (failure) {
      setResult(await afterFailure(plan, failure as Error));
    }
    return true;
  }

  /** An import is no transaction. What another dry run still lists is what it has not done. */
  async function afterFailure(plan: Plan, failure: Error): Promise<Result> {
    const reason = errorMessage(failure);
    // Without a refusal from the node, the import may still be running.
    const isRefused = failure instanceof ApiError && failure.status >= 400 && failure.status < 500;
    const rest = isRefused ? await dryRun().catch(() => null) : null;
    if (rest === null) throw new Error(`${reason}\n${texts.unknown}`);
    const { made, missing } = splitChanges(plan, rest);
    return { plan: { ...plan, changes: made }, missing, reason };
  }

  if (result !== null) {
    const { plan, missing, reason } = result;
    return (
      <>
        {reason === ""
          ? <p role="alert" class="good">{texts.done}</p>
          : <p role="alert" class="error">{plan.changes.length > 0 ? texts.partly : texts.notAtAll} {reason}</p>}
        <PlanView plan={plan} missing={missing} />
      </>
    );
  }
  if (preview === null) {
    if (first.error === null) return <p role="status" class="hint">{texts.reading}</p>;
    return <p role="alert" class="error">{(first.error instanceof ApiError && first.error.fields["file"]) || errorMessage(first.error)}</p>;
  }
  return (
    <>
      <PlanView plan={preview} />
      {preview.changes.length > 0 && (
        <div class="row"><ActionButton name="import-definitions" class="main" action={texts.go} onAct={() => apply(preview)} /></div>
      )}
    </>
  );
}
