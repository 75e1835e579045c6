/** The running scrub of a node or its last one, and a button that begins one. */
import { beginScrub, loadScrub } from "../../api/node";
import { ActionButton } from "../../components/action-button";
import { Card } from "../../components/card";
import { LoadStatus } from "../../components/load-status";
import { NodeText } from "../../components/node-text";
import { useJob } from "../../hooks/job";
import { t } from "../../i18n";
import { isAdministrator } from "../../state/session";
import { scrubOutcome } from "./outcomes";

export function LastScrub({ node }: { node: string }) {
  const texts = t.value.node.scrub;
  const job = useJob((signal) => loadScrub(node, signal), (scrub) => scrub?.state === "running");
  const scrub = job.value;
  const outcome = scrub && scrubOutcome(scrub, texts);
  return (
    <Card title={texts.title} {...(scrub?.damage && { tone: "bad" })}>
      <p class="hint">{texts.about}</p>
      <LoadStatus of={job} />
      {scrub?.state === "running" && <progress aria-label={texts.title} value={scrub.checked_bytes} max={scrub.total_bytes} />}
      <p role="status" class={outcome?.tone}>{outcome && <NodeText text={outcome.text} />}</p>
      {scrub?.damage && <p lang="en"><NodeText text={scrub.damage} /></p>}
      {isAdministrator() && scrub !== null && scrub.state !== "running" && (
        <div class="row">
          <ActionButton name="scrub" action={texts.begin} onAct={() => beginScrub(node).then(job.show)} />
        </div>
      )}
    </Card>
  );
}
