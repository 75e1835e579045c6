/** A button that asks first. It asks and acts by the props that it had at the click, whatever comes later. */
import type { Effects } from "../api/effects";
import type { Change } from "../hooks/action";
import { ActionButton, type ButtonProps } from "./action-button";
import { confirm } from "./confirm-dialog";
import { EffectsView } from "./effects";

interface Props extends ButtonProps {
  /** A function is called on the click, so that it can quote current numbers. */
  question: string | (() => Promise<string>);
  /** A dry run, whose effects stand below the question. */
  onPreview?: () => Promise<Effects>;
  onConfirm: Change;
  isPlain?: boolean;
}

export function ConfirmButton({ question, onPreview, onConfirm, isPlain = false, ...button }: Props) {
  async function ask() {
    const effects = await onPreview?.();
    const text = typeof question === "string" ? question : await question();
    return await confirm({ text, action: button.action, details: effects && <EffectsView of={effects} /> }) && onConfirm();
  }

  return <ActionButton {...button} class={isPlain ? "" : "danger"} onAct={ask} />;
}
