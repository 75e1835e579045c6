/** The acknowledged messages that a queue retains, and the progress of their replay. */
import { useState } from "preact/hooks";
import type { Queue, Retained } from "../../api/queues";
import { cancelReplay, countRetained, dropRetained, loadRetained, nodeTime } from "../../api/replay";
import { ActionButton } from "../../components/action-button";
import { ConfirmButton } from "../../components/confirm-button";
import { confirm } from "../../components/confirm-dialog";
import { t } from "../../i18n";
import { count, timestamp } from "../../i18n/format";
import { useAccess } from "../../hooks/access";
import { linkTo } from "../../state/router";
import { ReplayDialog } from "./replay-dialog";

export function RetainedMessages({ queue, retained, onChange }: { queue: Queue; retained: Retained; onChange: () => void }) {
  const texts = t.value.replay;
  const { messages, oldest_ms: oldest, replay } = retained;
  const [isOpen, setOpen] = useState(false);
  const access = useAccess([queue]);
  const mayRead = access.may("read", queue) && !queue.exclusive;
  const mayReplay = mayRead && access.may("write", queue);
  const mayDrop = access.may("configure", queue) && !queue.exclusive;
  const isRunning = replay?.state === "running";

  async function stop() {
    const { replay: latest } = await loadRetained(queue);
    if (latest?.started_ms !== replay?.started_ms) return texts.otherReplay;
    return cancelReplay(queue).then(onChange);
  }

  async function drop() {
    // Counting needs the permission to read, which dropping does not.
    const counted = mayRead ? await countRetained(queue, { since_ms: 0 }) : null;
    const untilMs = counted?.period.until_ms ?? await nodeTime();
    if (!await confirm({ text: texts.dropQuestion(queue.name, count(counted?.count ?? messages)), action: texts.drop })) return false;
    const deleted = await dropRetained(queue, untilMs);
    onChange();
    return t.value.messageActions.done.delete(count(deleted));
  }

  return (
    <section class="card retained" aria-labelledby="retained">
      <h2 id="retained">{texts.title}</h2>
      <p class="hint">{oldest === null ? texts.none : texts.about(timestamp(oldest))}</p>
      {replay && (
        <p>
          <span class={`badge ${isRunning ? "fine" : ""}`}>{texts.states[replay.state]}</span>{" "}
          {texts.started(replay.by, timestamp(replay.started_ms), count(replay.total))}
          {isRunning && ` ${texts.remaining(count(replay.remaining))}`}
          {isRunning && <progress class="bar" aria-hidden="true" max={replay.total} value={replay.total - replay.remaining} />}
        </p>
      )}
      <div class="row">
        {mayReplay && (isRunning
          ? <ConfirmButton name="stop-replay" isPlain action={texts.stop} question={texts.stopQuestion(queue.name)} onConfirm={stop} />
          : <button type="button" disabled={messages === 0} onClick={() => setOpen(true)}>{texts.start}</button>)}
        {mayDrop && messages > 0 && <ActionButton name="drop-retained" class="danger" action={texts.drop} onAct={drop} />}
        {mayRead && messages > 0 && <a href={linkTo(["queues", queue.vhost, queue.name, "messages"], { state: "retained" })}>{texts.browse}</a>}
      </div>
      {isOpen && <ReplayDialog queue={queue} onDone={onChange} onClose={() => setOpen(false)} />}
    </section>
  );
}
