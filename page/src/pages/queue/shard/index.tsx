/** The move of a queue to another shard: a button that begins one, its progress, and how it has ended. */
import { useState } from "preact/hooks";
import { beginMove, loadWhereabouts, type Destination } from "../../../api/cluster";
import type { Queue } from "../../../api/queues";
import { Card } from "../../../components/card";
import { LoadStatus } from "../../../components/load-status";
import { NodeText } from "../../../components/node-text";
import { useJob } from "../../../hooks/job";
import { t } from "../../../i18n";
import { count } from "../../../i18n/format";
import { isAdministrator, isMonitor } from "../../../state/session";
import { Moves } from "../../nodes/moves";
import { MoveDialog } from "./move-dialog";
import { moveOutcome } from "./outcome";

export function QueueShard({ queue: { vhost, name, shard, members } }: { queue: Queue }) {
  const texts = t.value.queueShard;
  const job = useJob((signal) => loadWhereabouts(vhost, name, signal), ({ move }) => move !== null);
  const [isAsked, setAsked] = useState(false);
  // Where it was at the last request, whose move may have ended before the answer.
  const [origin, setOrigin] = useState<number | null>(null);
  const place = job.value;
  const outcome = place && moveOutcome(place, job.lastRunning?.move ?? null, origin, texts);
  if (shard === null || !(isMonitor() || place?.move || outcome)) return null;

  async function begin(destination: Destination) {
    const answer = await beginMove(vhost, name, destination);
    setOrigin(place?.shard ?? shard);
    job.show(answer);
  }

  return (
    <Card title={texts.title}>
      <p class="hint"><NodeText text={t.value.queue.shard(count(shard), members.join(", "))} /></p>
      {job.error !== null && <LoadStatus of={job} />}
      <Moves moves={[]} ofQueues={place?.move ? [place.move] : []} />
      <p role="status" class={outcome?.tone}>{outcome && <NodeText text={outcome.text} />}</p>
      {isAdministrator() && place?.move === null && (
        <div class="row"><button type="button" onClick={() => setAsked(true)}>{texts.ask}</button></div>
      )}
      {isAsked && <MoveDialog queue={name} from={place?.shard ?? shard} onSubmit={begin} onClose={() => setAsked(false)} />}
    </Card>
  );
}
