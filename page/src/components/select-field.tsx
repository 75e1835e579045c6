/** A labelled drop-down with a hint and a validation error. It keeps its own value. */
import type { ComponentChildren } from "preact";
import { useId } from "preact/hooks";
import { useFieldError } from "../hooks/form";

interface Props<T> {
  name: string;
  label: string;
  choices: readonly T[];
  /** The first choice, unless given. */
  initial?: T;
  textOf?: (choice: T) => string;
  hint?: ComponentChildren;
  onInput?: (choice: T) => void;
}

export function SelectField<T extends string>({ name, label, choices, initial, textOf = String, hint, onInput }: Props<T>) {
  const id = useId();
  const error = useFieldError(name);
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <select id={id} name={name} aria-describedby={`${id}-hint ${id}-error`} aria-invalid={error !== ""} onInput={(event) => onInput?.(event.currentTarget.value as T)}>
        {choices.map((each) => <option key={each} value={each} selected={each === initial}>{textOf(each)}</option>)}
      </select>
      <p class="hint" id={`${id}-hint`}>{hint}</p>
      <p class="error" id={`${id}-error`} role="alert">{error}</p>
    </div>
  );
}
