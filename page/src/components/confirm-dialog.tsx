/** The one modal confirmation. Cancel has the focus, and the other button names the action. */
import { signal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { isRepeated } from "../hooks/action";
import { useModal } from "../hooks/modal";
import { t } from "../i18n";

export interface Question {
  text: string;
  /** The text of the confirming button. */
  action: string;
  /** Below the text. */
  details?: ComponentChildren;
}

export const pendingQuestion = signal<(Question & { resolve: (isYes: boolean) => void }) | null>(null);

/** Resolves to whether the user has agreed. The dialog stays as it was opened, even if its caller is gone. */
export function confirm(question: Question): Promise<boolean> {
  answer(false);
  return new Promise((resolve) => { pendingQuestion.value = { ...question, resolve }; });
}

export function answer(isYes: boolean): void {
  pendingQuestion.value?.resolve(isYes);
  pendingQuestion.value = null;
}

// A question belongs to the page on which it was asked.
addEventListener("popstate", () => answer(false));

export function ConfirmDialog({ of }: { of: Question }) {
  const dialog = useModal();
  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={(event) => answer(event.currentTarget.returnValue === "yes")}>
      <p id="question">{of.text}</p>
      {of.details}
      {/* The second click of a double click that has opened the dialog may land on either button. */}
      <div class="row">
        <button type="button" autofocus onClick={(click) => isRepeated(click) || dialog.current?.close()}>{t.value.cancel}</button>
        <button type="button" class="danger" onClick={(click) => isRepeated(click) || dialog.current?.close("yes")}>{of.action}</button>
      </div>
    </dialog>
  );
}
