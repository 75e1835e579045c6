/** A modal form. It stays open, and shows the error, if its request fails. */
import type { ComponentChildren } from "preact";
import type { Values } from "../hooks/form";
import { useModal } from "../hooks/modal";
import { t } from "../i18n";
import { Form } from "./form";
import { Submit } from "./submit";

interface Props {
  /** See `Form`. */
  name: string;
  title: string;
  about: string;
  /** The text of the submitting button. */
  action: string;
  isDestructive?: boolean;
  /** null: the form is not complete. */
  onSubmit: ((values: Values) => Promise<unknown>) | null;
  onClose: () => void;
  children: ComponentChildren;
}

export function FormDialog({ name, title, about, action, isDestructive = false, onSubmit, onClose, children }: Props) {
  const dialog = useModal();

  async function submit(values: Values) {
    const result = onSubmit !== null && await onSubmit(values);
    if (result !== false) dialog.current?.close();
    return result;
  }

  return (
    <dialog ref={dialog} class="form" aria-label={title} onClose={onClose}>
      <Form name={name} title={title} onSubmit={submit}>
        <p class="hint">{about}</p>
        {children}
        <Submit action={action} class={isDestructive ? "danger" : "main"} isDisabled={onSubmit === null}>
          <button type="button" onClick={() => dialog.current?.close()}>{t.value.cancel}</button>
        </Submit>
      </Form>
    </dialog>
  );
}
