/** The limits of a user or of a virtual host. What is wrong with one stands beside its field. */
import { LIMITS, loadLimits, setLimits, type Scope } from "../../api/limits";
import { Field } from "../../components/field";
import { textsOf } from "../../state/action";
import { useLive } from "../../state/live";
import { t } from "../../i18n";
import { SavedForm } from "./form-card";

export function LimitsCard({ of, name }: { of: Scope; name: string }) {
  const texts = t.value.admin.limits;
  const live = useLive((signal) => loadLimits(of, name, signal), "", null);
  const limits = live.value;
  if (limits === null) return null;

  async function save(event: SubmitEvent) {
    const written = textsOf(event);
    const values = LIMITS[of].map((limit) => [limit, written[limit] ?? ""] as const);
    try {
      await setLimits(of, name, new Map(values.filter(([limit, value]) => value !== textOf(limits?.[limit]))));
    } finally {
      live.again();
    }
  }

  return (
    <SavedForm title={texts.title} deed={t.value.admin.save} onSave={save}>
      {(wrong) => (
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
                error={wrong[limit]}
              />
            ))}
          </div>
        </>
      )}
    </SavedForm>
  );
}

/** A negative number is no limit, as if there was none. */
function textOf(limit: number | undefined): string {
  return limit === undefined || limit < 0 ? "" : String(limit);
}
