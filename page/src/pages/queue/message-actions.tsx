/** Actions on the selected messages: redrive, move, reschedule and delete. */
import { useState } from "preact/hooks";
import { change, type ActionResult, type MessageSelection, type MessageAction, type QueueName } from "../../api/messages";
import { confirm } from "../../components/confirm-dialog";
import { t } from "../../i18n";
import { errorMessage } from "../../i18n/error-message";
import { count, parseDateTime, zone } from "../../i18n/format";

interface Props {
  queue: QueueName;
  selection: MessageSelection;
  /** The formatted number of selected messages; empty if there are none. */
  number: string;
  canMove: boolean;
  canReschedule: boolean;
  onDone: () => void;
}

export function MessageActions({ queue, selection, number, canMove, canReschedule, onDone }: Props) {
  const texts = t.value.messageActions;
  const [status, setStatus] = useState("");
  const [isBusy, setBusy] = useState(false);

  async function perform(action: MessageAction) {
    const showProgress = ({ done, refused, pending }: ActionResult) => setStatus([
      texts.done[action.do](count(done)),
      ...(refused ? [texts.refused(count(refused))] : []),
      ...(pending ? [texts.pending(count(pending))] : []),
    ].join(" "));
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
          {canMove && <button type="button" onClick={() => perform({ do: "redrive" })}>{texts.redrive}</button>}
          {canMove && (
            <form onSubmit={move}>
              <label>{texts.to} <input name="to" required /></label> <button type="submit">{texts.move}</button>
            </form>
          )}
          {canReschedule && (
            <form onSubmit={reschedule}>
              <label>{texts.at + zone()} <input name="at" type="datetime-local" required /></label>{" "}
              <button type="submit">{texts.reschedule}</button>
            </form>
          )}
          {canReschedule && (
            <button type="button" onClick={() => perform({ do: "reschedule", delay_ms: 0 })}>{texts.now}</button>
          )}
          <button type="button" class="danger" onClick={async () => await confirm({ text: texts.question(queue[1], number), action: texts.delete }) && perform({ do: "delete" })}>{texts.delete}</button>
        </fieldset>
      )}
      <p role="status">{status}</p>
    </>
  );
}
