/** A modal form. It stays open, and shows the error, if its request fails. */
import type { ComponentChildren } from "preact";
import { t } from "../i18n";
import { useAction } from "../hooks/action";
import { useModal } from "../hooks/modal";

interface Props {
  title: string;
  about: string;
  /** The text of the submitting button. */
  action: string;
  isDestructive?: boolean;
  /** null: the form is not complete. */
  onSubmit: (() => Promise<unknown>) | null;
  onClose: () => void;
  children: ComponentChildren;
}

export function FormDialog({ title, about, action, isDestructive = false, onSubmit, onClose, children }: Props) {
  const dialog = useModal();
  const { error, state, run, reset } = useAction();

  async function submit(event: SubmitEvent) {
    event.preventDefault();
    if (onSubmit !== null && await run(onSubmit)) dialog.current?.close();
  }

  return (
    <dialog ref={dialog} class="form" aria-labelledby="dialog-title" onClose={onClose}>
      <form onSubmit={submit} onInput={() => error !== "" && reset()}>
        <h2 id="dialog-title">{title}</h2>
        <p class="hint">{about}</p>
        {children}
        <p role="alert" class="error">{error}</p>
        <div class="row">
          <button type="button" onClick={() => dialog.current?.close()}>{t.value.cancel}</button>
          <button type="submit" class={isDestructive ? "danger" : "main"} disabled={onSubmit === null || state !== "idle"}>{action}</button>
        </div>
      </form>
    </dialog>
  );
}
