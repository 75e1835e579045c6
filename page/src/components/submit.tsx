/** The row at the end of a `Form`: its button, and what has come of pressing it. */
import type { ComponentChildren } from "preact";
import { useContext } from "preact/hooks";
import { isRepeated } from "../hooks/action";
import { FormAction } from "../hooks/form";

interface Props {
  /** The button's text. */
  action: string;
  class?: "main" | "danger";
  /** Shown after a success, until the next input. */
  done?: string;
  isDisabled?: boolean;
  /** Further buttons. */
  children?: ComponentChildren;
}

export function Submit({ action, class: className, done, isDisabled = false, children }: Props) {
  const { state, error } = useContext(FormAction)!;
  return (
    <div class="row" onClick={(click) => isRepeated(click) && click.preventDefault()}>
      <button type="submit" class={className} disabled={isDisabled} aria-disabled={state === "busy"}>{action}</button>
      {children}
      {done && <span role="status" class="good">{state === "done" && done}</span>}
      <span role="alert" class="error">{error}</span>
    </div>
  );
}
