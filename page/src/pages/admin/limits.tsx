/** The form for the limits of a user or a vhost. */
import { useState } from "preact/hooks";
import { LIMITS, loadLimits, setLimits, type LimitName, type Scope } from "../../api/limits";
import { Field } from "../../components/field";
import { Meaning } from "../../components/meaning";
import { formValues } from "../../hooks/action";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { FormCard } from "./form-card";

export function LimitsCard({ of, name }: { of: Scope; name: string }) {
  const texts = t.value.admin.limits;
  const live = useLive((signal) => loadLimits(of, name, signal), "", null);
  const limits = live.value;
  if (limits === null) return null;

  async function save(event: SubmitEvent) {
    const input = formValues(event);
    const values = LIMITS[of].map((limit) => [limit, input[limit] ?? ""] as const);
    try {
      await setLimits(of, name, new Map(values.filter(([limit, value]) => value !== textOf(limits?.[limit]))));
    } finally {
      live.reload();
    }
  }

  return (
    <FormCard title={texts.title} action={t.value.admin.save} onSave={save}>
      {(errors) => (
        <>
          <p class="hint">{texts.about}</p>
          <div class="columns">
            {LIMITS[of].map((limit) => <LimitField key={limit} limit={limit} first={textOf(limits[limit])} error={errors[limit]} />)}
          </div>
        </>
      )}
    </FormCard>
  );
}

function LimitField({ limit, first, error }: { limit: LimitName; first: string; error: string | undefined }) {
  const [text, setText] = useState(first);
  const hasUnit = limit === "max-publish-rate" || limit === "max-stored-bytes";
  return (
    <Field
      name={limit}
      label={t.value.admin.limits.names[limit]}
      inputMode={hasUnit ? "text" : "numeric"}
      value={text}
      onInput={(event) => setText(event.currentTarget.value)}
      hint={hasUnit && <Meaning name={limit} text={text} />}
      error={error}
    />
  );
}

/** A negative value means no limit. */
function textOf(limit: number | string | undefined): string {
  return limit === undefined || Number(limit) < 0 ? "" : String(limit);
}
