/** The name of something new. A space at either end would be invisible wherever the name is shown, so it is refused. */
import type { ComponentProps } from "preact";
import { useState } from "preact/hooks";
import { t } from "../i18n";
import { Field } from "./field";

type Props = Omit<ComponentProps<typeof Field>, "name" | "error"> & { name?: string };

export function NameField({ name = "name", onInput, ...field }: Props) {
  const [problem, setProblem] = useState("");
  return (
    <Field
      name={name}
      required
      maxLength={255}
      spellcheck={false}
      {...field}
      error={problem}
      onInput={(event) => {
        const input = event.currentTarget;
        // The browser then submits no form with this field.
        input.setCustomValidity(input.value === input.value.trim() ? "" : t.value.forms.spaceInName);
        setProblem("");
        onInput?.(event);
      }}
      // Not while the user types: the space may be one between two words.
      onInvalid={(event) => setProblem(event.currentTarget.validationMessage)}
    />
  );
}
