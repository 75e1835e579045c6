/** A form whose change can be previewed. Saving asks first if the change would drop or switch off something. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { Warning } from "../../api/warnings";
import { ConfirmDialog } from "../../components/confirm-dialog";
import { Warnings } from "../../components/warnings";
import { t } from "../../i18n";
import { formValues } from "../../hooks/action";
import { FormCard } from "./form-card";

type Values = Record<string, string>;
const PREVIEW = "preview";

interface Props {
  title: string;
  isInner?: boolean;
  onPreview: (form: Values) => Promise<Warning[]>;
  onSave: (form: Values) => Promise<unknown>;
  children: (fieldError: Readonly<Record<string, string>>) => ComponentChildren;
}

export function PreviewedForm({ title, isInner = false, onPreview, onSave, children }: Props) {
  const { warnings: texts, save } = t.value.admin;
  const [previewed, setPreviewed] = useState<Warning[] | null>(null);
  const [question, setQuestion] = useState<{ warnings: Warning[]; answer: (isYes: boolean) => void } | null>(null);

  async function submit(event: SubmitEvent): Promise<boolean> {
    const form = formValues(event);
    setPreviewed(null);
    const warnings = await onPreview(form);
    if (event.submitter?.getAttribute("name") === PREVIEW) {
      setPreviewed(warnings);
      return false;
    }
    const isWanted = warnings.length === 0 || await new Promise<boolean>((answer) => setQuestion({ warnings, answer }));
    setQuestion(null);
    if (isWanted) await onSave(form);
    return isWanted;
  }

  return (
    <div onInput={() => setPreviewed(null)}>
      <FormCard title={title} action={save} isInner={isInner} onSave={submit} buttons={<button type="submit" name={PREVIEW}>{texts.preview}</button>}>
        {(errors) => (
          <>
            {children(errors)}
            <div role="status">
              {previewed?.length === 0 && <p class="hint">{texts.none}</p>}
              <Warnings of={previewed ?? []} />
            </div>
          </>
        )}
      </FormCard>
      {question !== null && (
        <ConfirmDialog text={texts.question} action={texts.confirm} onConfirm={() => question.answer(true)} onCancel={() => question.answer(false)}>
          <Warnings of={question.warnings} />
        </ConfirmDialog>
      )}
    </div>
  );
}
