/** A button that asks for confirmation first, and shows the error if the action fails. */
import { useState } from "preact/hooks";
import { useAction } from "../state/action";
import { ConfirmDialog } from "./confirm-dialog";

interface Props {
  /** The button's text. */
  action: string;
  /** The accessible name, where the text alone is ambiguous. */
  label?: string;
  /** A function is called on the click, so that it can quote current numbers. */
  question: string | (() => Promise<string>);
  onConfirm: () => Promise<unknown>;
  isPlain?: boolean;
}

export function ConfirmButton({ action, label, question, onConfirm, isPlain = false }: Props) {
  const [prompt, setPrompt] = useState<string | null>(null);
  const { error, run } = useAction();
  return (
    <>
      <button
        type="button"
        class={isPlain ? "" : "danger"}
        aria-label={label}
        onClick={() => run(async () => setPrompt(typeof question === "string" ? question : await question()))}
      >
        {action}
      </button>
      <span role="alert" class="error">{error}</span>
      {prompt !== null && (
        <ConfirmDialog
          text={prompt}
          action={action}
          onConfirm={() => { setPrompt(null); void run(onConfirm); }}
          onCancel={() => setPrompt(null)}
        />
      )}
    </>
  );
}
