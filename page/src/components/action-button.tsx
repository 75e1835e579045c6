/** Every button that changes something. It acts once, and shows the error if that fails. */
import { useEffect, useRef } from "preact/hooks";
import { isRepeated, useAction, type Change } from "../hooks/action";

export interface ButtonProps {
  /** Names the button in `browser/forms/`, where each one has a case. */
  name: string;
  /** The button's text. */
  action: string;
  /** The accessible name, where the text alone is ambiguous. */
  label?: string;
}

export function ActionButton({ name, action, label, class: className, onAct }: ButtonProps & { class?: string; onAct: Change }) {
  const { error, state, run } = useAction();
  const alert = useRef<HTMLSpanElement>(null);
  // In a table that scrolls sideways, the error may begin at the edge.
  useEffect(() => { if (error !== "") alert.current?.scrollIntoView({ block: "nearest", inline: "nearest" }); }, [error]);
  return (
    <>
      {/* Not `disabled`, or the focus could not return to it from a dialog. */}
      <button
        type="button"
        data-name={name}
        class={className}
        aria-label={label}
        aria-disabled={state === "busy"}
        onClick={(click) => isRepeated(click) || run(onAct)}
      >
        {action}
      </button>
      <span ref={alert} role="alert" class="error">{error}</span>
    </>
  );
}
