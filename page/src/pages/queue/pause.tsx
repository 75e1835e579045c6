/** Pauses the consumers of a queue, or lets them go on. It asks first, because others may have work that waits. */
import { pauseQueue, type Queue } from "../../api/queues";
import { Careful } from "../../components/confirm-button";
import { t } from "../../i18n";

export function Pause({ queue: { vhost, name, state }, onChange }: { queue: Queue; onChange: () => void }) {
  const isPaused = state === "paused";
  const texts = t.value.pause[isPaused ? "end" : "begin"];
  return (
    <Careful isPlain deed={texts.name} question={texts.question(name)} onYes={() => pauseQueue(vhost, name, !isPaused).then(onChange)} />
  );
}
