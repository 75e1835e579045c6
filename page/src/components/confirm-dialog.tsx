/** Asks before something is lost. It names what would be lost, and the buttons say what they do. */
import { useEffect, useRef } from "preact/hooks";
import { isExpired } from "../state/session";
import { t } from "../i18n";

interface Props {
  text: string;
  /** What the dangerous button says. */
  deed: string;
  onYes: () => void;
  onNo: () => void;
}

export function Question({ text, deed, onYes, onNo }: Props) {
  const dialog = useRef<HTMLDialogElement>(null);
  useEffect(() => dialog.current?.showModal(), []);
  // Nobody could log in behind it.
  useEffect(() => { if (isExpired.value) dialog.current?.close(); }, [isExpired.value]);
  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={onNo}>
      <p id="question">{text}</p>
      <div class="row">
        <button type="button" autofocus onClick={() => dialog.current?.close()}>{t.value.cancel}</button>
        <button type="button" class="danger" onClick={onYes}>{deed}</button>
      </div>
    </dialog>
  );
}
