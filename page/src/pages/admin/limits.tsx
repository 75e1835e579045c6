/** The form for the limits of a user or a vhost. */
import { LIMITS, loadLimits, setLimits, type Scope } from "../../api/limits";
import { Field } from "../../components/field";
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
            {LIMITS[of].map((limit) => (
              <Field
                key={limit}
                name={limit}
                label={texts.names[limit]}
                inputMode="numeric"
                defaultValue={textOf(limits[limit])}
                error={errors[limit]}
              />
            ))}
          </div>
        </>
      )}
    </FormCard>
  );
}

/** A negative value means no limit. */
function textOf(limit: number | undefined): string {
  return limit === undefined || limit < 0 ? "" : String(limit);
}
