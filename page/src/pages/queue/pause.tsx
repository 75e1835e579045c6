/** Pauses or resumes the consumers of a queue, after a confirmation. */
import { pauseQueue, type Queue } from "../../api/queues";
import { ConfirmButton } from "../../components/confirm-button";
import { t } from "../../i18n";
import { quoted } from "../../i18n/format";
import { isAdministrator } from "../../state/session";

export function Pause({ queue: { vhost, name, state, exclusive }, onChange }: { queue: Queue; onChange: () => void }) {
  const isPaused = state === "paused";
  const texts = t.value.pause[isPaused ? "end" : "begin"];
  if (exclusive || !isAdministrator()) return null;
  return (
    <ConfirmButton
      name="pause-queue"
      isPlain
      action={texts.name}
      question={texts.question(quoted({ vhost, name }))}
      onConfirm={() => pauseQueue(vhost, name, !isPaused).then(onChange)}
    />
  );
}
