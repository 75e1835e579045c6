/** Saves a form by way of a dry run. It asks first if the change would not be in force, or drop or switch off something. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { Effects, PolicyFix, Write } from "../api/effects";
import { t } from "../i18n";
import { answer, confirm } from "./confirm-dialog";
import { EffectsView } from "./effects";
import type { Submission } from "./form";

const PREVIEW = "preview";

interface Preview {
  /** Resolves to whether the change was made. After a click on `button`, it only shows the effects. */
  submit: (write: Write, submission: Submission) => Promise<boolean>;
  /** For the form's `onInput`. */
  clear: () => void;
  button: ComponentChildren;
  effects: ComponentChildren;
}

/** @param onFix takes the fix of a hidden policy into the fields. */
export function usePreview(onFix?: (fix: PolicyFix) => void): Preview {
  const texts = t.value.admin.warnings;
  const [shown, setShown] = useState<{ effects: Effects; isMade: boolean } | null>(null);
  const clear = () => setShown(null);

  const takeFix = onFix && ((fix: PolicyFix) => {
    answer(false);
    clear();
    onFix(fix);
  });

  async function submit(write: Write, { button }: Submission): Promise<boolean> {
    clear();
    const effects = await write.preview();
    if (button === PREVIEW) {
      setShown({ effects, isMade: false });
      return false;
    }
    const isSafe = !effects.warnings?.length && !effects.overridden?.length;
    const isWanted = isSafe || await confirm({ text: texts.question, action: texts.confirm, details: <EffectsView of={effects} onFix={takeFix} /> });
    if (!isWanted) return false;
    await write.make();
    setShown({ effects: { ...effects, warnings: [] }, isMade: true });
    return true;
  }

  return {
    submit,
    clear,
    button: <button type="submit" name={PREVIEW}>{texts.preview}</button>,
    effects: (
      <div role="status">
        {shown !== null && <EffectsView of={shown.effects} onFix={takeFix} />}
        {shown?.isMade === false && !shown.effects.warnings?.length && <p class="hint">{texts.none}</p>}
      </div>
    ),
  };
}
