/** The free disk space of a node, the size of its store, and a button that shrinks that. */
import { beginShrink, loadStore } from "../../api/node";
import type { NodeRow } from "../../api/overview";
import { Card } from "../../components/card";
import { ConfirmButton } from "../../components/confirm-button";
import { LoadStatus } from "../../components/load-status";
import { NodeText } from "../../components/node-text";
import { useJob } from "../../hooks/job";
import { t } from "../../i18n";
import { size } from "../../i18n/format";
import { isAdministrator } from "../../state/session";
import { shrinkOutcome } from "./outcomes";

/** It stays mounted while its node is down, so that it can tell of a shrink that a restart has ended. */
export function Disk({ node }: { node: NodeRow }) {
  const texts = t.value.node.disk;
  const job = useJob((signal) => loadStore(node.name, signal), (store) => store?.shrink === "running");
  if (!node.running) return null;
  const store = job.value;
  const outcome = store && shrinkOutcome(store, job.lastRunning !== null, texts);
  const [released, reclaimable] = [store?.released_bytes ?? 0, store?.reclaimable_bytes ?? 0];
  const sizes = [
    [t.value.nodes.disk, node.disk_free], [texts.limit, node.disk_free_limit],
    [texts.allocated, store?.allocated_bytes], [texts.used, store?.used_bytes], [texts.reclaimable, store?.reclaimable_bytes],
  ] as const;
  return (
    <Card title={texts.title} {...(node.disk_free_alarm && { tone: "bad" })}>
      {node.disk_free_alarm && <p class="error">{texts.alarm}</p>}
      <LoadStatus of={job} />
      <table class="holders">
        <tbody>
          {sizes.map(([name, bytes]) => <tr key={name}><th scope="row" class="named">{name}</th><td class="n">{bytes == null ? "–" : size(bytes)}</td></tr>)}
        </tbody>
      </table>
      <p class="hint">{texts.withoutLog}</p>
      {store?.shrink === "running" && <progress aria-label={texts.shrink} value={released} max={released + reclaimable} />}
      <p role="status" class={outcome?.tone}>{outcome && <NodeText text={outcome.text} />}</p>
      {isAdministrator() && store !== null && store.shrink !== "running" && (
        <div class="row">
          <ConfirmButton
            name="shrink"
            isPlain
            action={texts.shrink}
            question={texts.question(node.name, size(reclaimable))}
            onConfirm={() => beginShrink(node.name).then(job.show)}
          />
        </div>
      )}
    </Card>
  );
}
