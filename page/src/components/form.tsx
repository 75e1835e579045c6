/** Every form of the page. It is submitted once at a time, and tells its `Field`s and its `Submit` how that went. */
import type { ComponentChildren, RefObject } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { useAction } from "../hooks/action";
import { FormAction, valuesOf, type Values } from "../hooks/form";

export interface Submission {
  form: HTMLFormElement;
  /** The name of the button that was pressed, in a form with several. */
  button: string;
}

export interface FormProps {
  /** Names the form in `browser/forms/`, where each one has a case. */
  name: string;
  /** A heading, which is also the accessible name. */
  title?: string;
  /** The accessible name of a form without a heading. */
  label?: string;
  class?: string;
  role?: "search";
  /** See `Change` for its result. */
  onSubmit: (values: Values, submission: Submission) => Promise<unknown>;
  onInput?: () => void;
  formRef?: RefObject<HTMLFormElement | null>;
  children: ComponentChildren;
}

export function Form({ name, title, label, class: className, role, onSubmit, onInput, formRef, children }: FormProps) {
  const id = useId();
  const action = useAction();
  const ownRef = useRef<HTMLFormElement>(null);
  const ref = formRef ?? ownRef;
  // Focus the first invalid field: it may be far above the button. At once, or it would interrupt typing.
  // The fields learn of their errors through the context, and so render after this effect, in the same task.
  useLayoutEffect(() => queueMicrotask(() => ref.current?.querySelector<HTMLElement>("[aria-invalid=true]")?.focus()), [action.state]);

  function submit(event: SubmitEvent) {
    event.preventDefault();
    const form = event.currentTarget as HTMLFormElement;
    void action.run(() => onSubmit(valuesOf(form), { form, button: event.submitter?.getAttribute("name") ?? "" }));
  }

  function noteInput(event: Event) {
    const field = event.target as Element;
    // A choice fires "input", and then "change". A render between them would undo it before its `onChange` has seen it.
    if (event.type !== (field.matches("select, [type=checkbox], [type=radio]") ? "change" : "input")) return;
    action.noteInput(field.getAttribute("name") ?? "");
    onInput?.();
  }

  return (
    <form ref={ref} data-name={name} class={className} role={role} aria-label={label} aria-labelledby={title && id} onSubmit={submit} onInput={noteInput} onChange={noteInput}>
      {title && <h2 id={id}>{title}</h2>}
      <FormAction.Provider value={action}>{children}</FormAction.Provider>
    </form>
  );
}
