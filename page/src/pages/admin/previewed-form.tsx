/** A form whose change can be previewed. Saving asks first if it would not be in force, or drop or switch off something. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { Effects, PolicyFix } from "../../api/effects";
import { answer, confirm } from "../../components/confirm-dialog";
import { EffectsView } from "../../components/effects";
import { t } from "../../i18n";
import { formValues } from "../../hooks/action";
import { FormCard } from "./form-card";

type Values = Record<string, string>;
const PREVIEW = "preview";

interface Props {
  title: string;
  isInner?: boolean;
  onPreview: (form: Values) => Promise<Effects>;
  /** Takes the fix of a hidden policy into the fields. */
  onFix?: (fix: PolicyFix) => void;
  onSave: (form: Values) => Promise<unknown>;
  children: (fieldError: Readonly<Record<string, string>>) => ComponentChildren;
}

export function PreviewedForm({ title, isInner = false, onPreview, onFix, onSave, children }: Props) {
  const { warnings: texts, save } = t.value.admin;
  const [shown, setShown] = useState<{ effects: Effects; isMade: boolean } | null>(null);

  async function submit(event: SubmitEvent): Promise<boolean> {
    const form = formValues(event);
    setShown(null);
    const effects = await onPreview(form);
    if (event.submitter?.getAttribute("name") === PREVIEW) {
      setShown({ effects, isMade: false });
      return false;
    }
    const isSafe = !effects.warnings?.length && !effects.overridden?.length;
    const isWanted = isSafe || await confirm({ text: texts.question, action: texts.confirm, details: <EffectsView of={effects} onFix={takeFix} /> });
    if (isWanted) {
      await onSave(form);
      setShown({ effects: { ...effects, warnings: [] }, isMade: true });
    }
    return isWanted;
  }

  const takeFix = onFix && ((fix: PolicyFix) => {
    answer(false);
    setShown(null);
    onFix(fix);
  });

  return (
    <div onInput={() => setShown(null)}>
      <FormCard title={title} action={save} isInner={isInner} onSave={submit} buttons={<button type="submit" name={PREVIEW}>{texts.preview}</button>}>
        {(errors) => (
          <>
            {children(errors)}
            <div role="status">
              {shown !== null && <EffectsView of={shown.effects} onFix={takeFix} />}
              {shown?.isMade === false && !shown.effects.warnings?.length && <p class="hint">{texts.none}</p>}
            </div>
          </>
        )}
      </FormCard>
    </div>
  );
}
