/** Actions on the selected messages: redrive, move, reschedule and delete. */
import { useState } from "preact/hooks";
import { ApiError } from "../../api/client";
import { change, LEFT_REASONS, sizeOf, type ActionResult, type MessageAction, type MessageSelection } from "../../api/message-changes";
import type { QueueName } from "../../api/messages";
import { ActionButton } from "../../components/action-button";
import { ConfirmButton } from "../../components/confirm-button";
import { Form } from "../../components/form";
import { Submit } from "../../components/submit";
import { t } from "../../i18n";
import { errorMessage } from "../../i18n/error-message";
import { count, parseDateTime, zone } from "../../i18n/format";
import { outcome } from "../../state/outcome";

interface Props {
  queue: QueueName;
  selection: MessageSelection;
  mayMove: boolean;
  mayReschedule: boolean;
  onDone: () => void;
}

export function MessageActions({ queue, selection, mayMove, mayReschedule, onDone }: Props) {
  const texts = t.value.messageActions;
  const [progress, setProgress] = useState<string | null>(null);
  const [vhost, name] = queue;
  const selected = sizeOf(selection);
  // Without ids or a state, the node would reschedule only the delayed ones.
  const canReschedule = mayReschedule && ("ids" in selection || Boolean(selection.filters["state"]));

  async function perform(action: MessageAction): Promise<string | false> {
    let result: ActionResult | null = null;
    setProgress("");
    try {
      for await (result of change(queue, action, selection)) setProgress(describe(action, result));
      const gone = selected - accountedFor(result);
      onDone();
      return gone > 0 ? `${describe(action, result)} ${texts.gone(count(gone))}` : describe(action, result);
    } catch (failure) {
      const isRefused = failure instanceof ApiError && failure.status >= 400 && failure.status < 500;
      // Nothing has happened, so the selection stays for another try.
      if (isRefused && result === null) throw failure;
      const rest = texts[isRefused ? "interrupted" : "unanswered"](count(selected - accountedFor(result)), errorMessage(failure as Error));
      outcome.value = { text: `${describe(action, result)} ${rest}`, isFailure: true };
      onDone();
      return false;
    } finally {
      setProgress(null);
    }
  }

  return (
    <fieldset class="selected" disabled={progress !== null}>
      <legend>{texts.selected(count(selected))}</legend>
      {mayMove && <ActionButton name="redrive-messages" action={texts.redrive} onAct={() => perform({ do: "redrive" })} />}
      {mayMove && (
        <Form name="move-messages" onSubmit={({ to = "" }) => perform({ do: "move", to })}>
          <label>{texts.to} <input name="to" required /></label>
          <Submit action={texts.move} />
        </Form>
      )}
      {canReschedule && (
        <Form name="reschedule-messages" onSubmit={({ at = "" }) => perform({ do: "reschedule", deliver_at_ms: parseDateTime(at) })}>
          <label>{texts.at + zone()} <input name="at" type="datetime-local" required /></label>
          <Submit action={texts.reschedule} />
        </Form>
      )}
      {canReschedule && <ActionButton name="deliver-now" action={texts.now} onAct={() => perform({ do: "reschedule", delay_ms: 0 })} />}
      <ConfirmButton name="delete-messages" action={texts.delete} question={texts.question(name, vhost, count(selected))} onConfirm={() => perform({ do: "delete" })} />
      <p role="status">{progress}</p>
    </fieldset>
  );
}

/** What is done, and what stays for which reason. null: no request has been answered. */
function describe(action: MessageAction, result: ActionResult | null): string {
  const texts = t.value.messageActions;
  const sentences = [texts.done[action.do](count(result?.done ?? 0))];
  for (const reason of LEFT_REASONS) {
    if (result?.left[reason]) sentences.push(texts.left[reason](count(result.left[reason])));
  }
  if (result?.pending) sentences.push(texts.pending(count(result.pending)));
  return sentences.join(" ");
}

function accountedFor(result: ActionResult | null): number {
  return result === null ? 0 : Object.values(result.left).reduce((sum, each) => sum + each, result.done + result.pending);
}
