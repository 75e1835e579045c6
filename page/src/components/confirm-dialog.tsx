/** A modal confirmation. Cancel has the focus, and the other button names the action. */
import type { ComponentChildren } from "preact";
import { useModal } from "../hooks/modal";
import { t } from "../i18n";

interface Props {
  text: string;
  /** The text of the confirming button. */
  action: string;
  onConfirm: () => void;
  onCancel: () => void;
  children?: ComponentChildren;
}

export function ConfirmDialog({ text, action, onConfirm, onCancel, children }: Props) {
  const dialog = useModal();
  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={onCancel}>
      <p id="question">{text}</p>
      {children}
      <div class="row">
        <button type="button" autofocus onClick={() => dialog.current?.close()}>{t.value.cancel}</button>
        <button type="button" class="danger" onClick={onConfirm}>{action}</button>
      </div>
    </dialog>
  );
}
