/** What can be done with the chosen messages. */
import { useState } from "preact/hooks";
import { change, type Choice, type Deed, type QueueName } from "../../api/messages";
import { Question } from "../../components/confirm-dialog";
import { t } from "../../i18n";
import { reasonOf } from "../../i18n/error-message";
import { count, written, zone } from "../../i18n/format";

interface Props {
  queue: QueueName;
  choice: Choice;
  /** How many are chosen, in words. */
  number: string;
  isReady: boolean;
  /** Whether the time when they come can be changed. */
  isTimed: boolean;
  onDone: () => void;
}

export function Deeds({ queue, choice, number, isReady, isTimed, onDone }: Props) {
  const texts = t.value.deeds;
  const [told, setTold] = useState("");
  const [isAsked, setAsked] = useState(false);
  const [isBusy, setBusy] = useState(false);

  async function carryOut(deed: Deed) {
    const tell = (done: number) => setTold(texts.done[deed.do](count(done)));
    setAsked(false);
    setBusy(true);
    try {
      tell(await change(queue, deed, choice, tell));
      onDone();
    } catch (refused) {
      setTold(reasonOf(refused as Error));
    }
    setBusy(false);
  }

  function move(event: SubmitEvent) {
    event.preventDefault();
    void carryOut({ do: "move", to: String(new FormData(event.currentTarget as HTMLFormElement).get("to")) });
  }

  function reschedule(event: SubmitEvent) {
    event.preventDefault();
    const at = String(new FormData(event.currentTarget as HTMLFormElement).get("at"));
    void carryOut({ do: "reschedule", deliver_at_ms: written(at) });
  }

  return (
    <>
      {number !== "" && (
        <fieldset class="selected" disabled={isBusy}>
          <legend>{texts.selected(number)}</legend>
          {isReady && <button type="button" onClick={() => carryOut({ do: "redrive" })}>{texts.redrive}</button>}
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
            <button type="button" onClick={() => carryOut({ do: "reschedule", delay_ms: 0 })}>{texts.now}</button>
          )}
          <button type="button" class="danger" onClick={() => setAsked(true)}>{texts.delete}</button>
        </fieldset>
      )}
      <p role="status">{told}</p>
      {isAsked && (
        <Question
          text={texts.question(queue[1], number)}
          deed={texts.delete}
          onYes={() => carryOut({ do: "delete" })}
          onNo={() => setAsked(false)}
        />
      )}
    </>
  );
}
