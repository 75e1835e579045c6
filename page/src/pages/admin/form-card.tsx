/** A card with a form. It says when a change is saved, and why it is not. */
import type { ComponentChildren } from "preact";
import { useEffect, useId, useRef } from "preact/hooks";
import { useDeed } from "../../state/action";
import { t } from "../../i18n";

interface Props {
  title: string;
  /** What the button does. */
  deed: string;
  onSave: (event: SubmitEvent) => Promise<unknown>;
  /** Gets what is wrong with each field. */
  /** It stands within another card. */
  isInner?: boolean;
  children: (wrong: Readonly<Record<string, string>>) => ComponentChildren;
}

export function SavedForm({ title, deed, onSave, isInner = false, children }: Props) {
  const id = useId();
  const { error, fields, state, run, forget } = useDeed();
  const isFieldWrong = Object.keys(fields).length > 0;
  const form = useRef<HTMLFormElement>(null);
  // To the first field that is wrong: it may be far above the button.
  useEffect(() => form.current?.querySelector<HTMLElement>("[aria-invalid=true]")?.focus(), [state]);
  return (
    <form
      ref={form}
      class={isInner ? "inner" : "card"}
      aria-labelledby={id}
      onInput={(event) => event.target instanceof HTMLInputElement && forget(event.target.name)}
      onSubmit={(event) => { event.preventDefault(); void run(() => onSave(event)); }}
    >
      <h2 id={id}>{title}</h2>
      {children(fields)}
      <div class="row">
        <button type="submit" disabled={state === "busy"}>{deed}</button>
        <span role="status" class="good">{state === "done" && t.value.admin.saved}</span>
        <span role="alert" class="error">{isFieldWrong ? t.value.admin.wrongFields : error}</span>
      </div>
    </form>
  );
}
