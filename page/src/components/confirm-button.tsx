/** A button that asks for confirmation first, and shows the error if the action fails. */
import { useState } from "preact/hooks";
import type { Effects } from "../api/effects";
import { useAction } from "../hooks/action";
import { ConfirmDialog } from "./confirm-dialog";
import { EffectsView } from "./effects";

interface Props {
  /** The button's text. */
  action: string;
  /** The accessible name, where the text alone is ambiguous. */
  label?: string;
  /** A function is called on the click, so that it can quote current numbers. */
  question: string | (() => Promise<string>);
  /** A dry run, whose effects stand below the question. */
  onPreview?: () => Promise<Effects>;
  onConfirm: () => Promise<unknown>;
  isPlain?: boolean;
}

export function ConfirmButton({ action, label, question, onPreview, onConfirm, isPlain = false }: Props) {
  const [prompt, setPrompt] = useState<string | null>(null);
  const [effects, setEffects] = useState<Effects>({});
  const { error, run } = useAction();

  async function ask() {
    if (onPreview !== undefined) setEffects(await onPreview());
    setPrompt(typeof question === "string" ? question : await question());
  }

  return (
    <>
      <button
        type="button"
        class={isPlain ? "" : "danger"}
        aria-label={label}
        onClick={() => run(ask)}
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
        >
          <EffectsView of={effects} />
        </ConfirmDialog>
      )}
    </>
  );
}
