/** A labelled input with a hint and a validation error. */
import type { ComponentChildren, LooseInputHTMLAttributes } from "preact";
import { useId } from "preact/hooks";
import { useFieldError } from "../hooks/form";

type InputAttribute = "value" | "defaultValue" | "required" | "maxLength" | "inputMode" | "autocomplete" | "spellcheck" | "onInput" | "onInvalid";

interface Props extends Pick<LooseInputHTMLAttributes<HTMLInputElement>, InputAttribute> {
  name: string;
  label: string;
  isSecret?: boolean;
  hint?: ComponentChildren;
  error?: string | undefined;
}

export function Field({ name, label, hint, error: ownError, isSecret = false, ...attributes }: Props) {
  const id = useId();
  const formError = useFieldError(name);
  const error = ownError || formError;
  const input = {
    id,
    name,
    autocomplete: "off",
    "aria-describedby": `${id}-hint ${id}-error`,
    "aria-invalid": error !== "",
    ...attributes,
  };
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {isSecret ? <input type="password" {...input} /> : <input type="text" {...input} />}
      <p class="hint" id={`${id}-hint`}>{hint}</p>
      <p class="error" id={`${id}-error`} role="alert">{error}</p>
    </div>
  );
}
