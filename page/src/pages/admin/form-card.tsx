/** A form in a card, with its submit button, success message and errors. */
import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { useAction } from "../../hooks/action";
import { t } from "../../i18n";

interface Props {
  title: string;
  /** The submit button's text. */
  action: string;
  /** It resolves to false if nothing was saved. */
  onSave: (event: SubmitEvent) => Promise<unknown>;
  /** Behind the submit button. */
  buttons?: ComponentChildren;
  /** Nested in another card. */
  isInner?: boolean;
  children: (fieldError: Readonly<Record<string, string>>) => ComponentChildren;
}

export function FormCard({ title, action, onSave, buttons, isInner = false, children }: Props) {
  const id = useId();
  const { error, fields, state, run, noteInput } = useAction();
  const hasFieldErrors = Object.keys(fields).length > 0;
  const [isSaved, setSaved] = useState(false);
  const form = useRef<HTMLFormElement>(null);
  // Focus the first invalid field: it may be far above the button. At once, or it would interrupt typing.
  useLayoutEffect(() => form.current?.querySelector<HTMLElement>("[aria-invalid=true]")?.focus(), [state]);
  return (
    <form
      ref={form}
      class={isInner ? "inner" : "card"}
      aria-labelledby={id}
      onInput={(event) => event.target instanceof HTMLInputElement && noteInput(event.target.name)}
      onSubmit={(event) => { event.preventDefault(); void run(async () => setSaved(await onSave(event) !== false)); }}
    >
      <h2 id={id}>{title}</h2>
      {children(fields)}
      <div class="row">
        <button type="submit" disabled={state === "busy"}>{action}</button>
        {buttons}
        <span role="status" class="good">{state === "done" && isSaved && t.value.admin.saved}</span>
        <span role="alert" class="error">{hasFieldErrors ? t.value.admin.wrongFields : error}</span>
      </div>
    </form>
  );
}
