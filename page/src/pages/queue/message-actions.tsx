/** Actions on the selected messages: redrive, move, reschedule and delete. */
import { useState } from "preact/hooks";
import { change, type MessageSelection, type MessageAction, type QueueName } from "../../api/messages";
import { ConfirmDialog } from "../../components/confirm-dialog";
import { t } from "../../i18n";
import { errorMessage } from "../../i18n/error-message";
import { count, parseDateTime, zone } from "../../i18n/format";

interface Props {
  queue: QueueName;
  selection: MessageSelection;
  /** The formatted number of selected messages; empty if there are none. */
  number: string;
  isReady: boolean;
  /** Whether the selection can be rescheduled. */
  isTimed: boolean;
  onDone: () => void;
}

export function MessageActions({ queue, selection, number, isReady, isTimed, onDone }: Props) {
  const texts = t.value.messageActions;
  const [status, setStatus] = useState("");
  const [isConfirming, setConfirming] = useState(false);
  const [isBusy, setBusy] = useState(false);

  async function perform(action: MessageAction) {
    const showProgress = (done: number) => setStatus(texts.done[action.do](count(done)));
    setConfirming(false);
    setBusy(true);
    try {
      showProgress(await change(queue, action, selection, showProgress));
      onDone();
    } catch (failure) {
      setStatus(errorMessage(failure as Error));
    }
    setBusy(false);
  }

  function move(event: SubmitEvent) {
    event.preventDefault();
    void perform({ do: "move", to: String(new FormData(event.currentTarget as HTMLFormElement).get("to")) });
  }

  function reschedule(event: SubmitEvent) {
    event.preventDefault();
    const at = String(new FormData(event.currentTarget as HTMLFormElement).get("at"));
    void perform({ do: "reschedule", deliver_at_ms: parseDateTime(at) });
  }

  return (
    <>
      {number !== "" && (
        <fieldset class="selected" disabled={isBusy}>
          <legend>{texts.selected(number)}</legend>
          {isReady && <button type="button" onClick={() => perform({ do: "redrive" })}>{texts.redrive}</button>}
          {isReady && (
            <form onSubmit={move}>
              <label>{texts.to} <input name="to" required /></label> <button type="submit">{texts.move}</button>
            </form>
          )}
          {isTimed && (
            <form onSubmit={reschedule}>
              <label>{texts.at + zone()} <input name="at" type="datetime-local" required /></label>{" "}
              <button type="submit">{texts.reschedule}</button>
            </form>
          )}
          {isTimed && (
            <button type="button" onClick={() => perform({ do: "reschedule", delay_ms: 0 })}>{texts.now}</button>
          )}
          <button type="button" class="danger" onClick={() => setConfirming(true)}>{texts.delete}</button>
        </fieldset>
      )}
      <p role="status">{status}</p>
      {isConfirming && (
        <ConfirmDialog
          text={texts.question(queue[1], number)}
          action={texts.delete}
          onConfirm={() => perform({ do: "delete" })}
          onCancel={() => setConfirming(false)}
        />
      )}
    </>
  );
}
