/** The form for the limits of a user or a vhost. */
import { useState } from "preact/hooks";
import { LIMITS, loadLimits, setLimits, type LimitName, type Scope } from "../../api/limits";
import { EditForm } from "../../components/edit-form";
import { Field } from "../../components/field";
import { Meaning } from "../../components/meaning";
import { t } from "../../i18n";

export function LimitsCard({ of, name }: { of: Scope; name: string }) {
  const texts = t.value.admin.limits;
  return (
    <EditForm
      name="limits"
      title={texts.title}
      class="card"
      load={(signal) => loadLimits(of, name, signal)}
      onSave={(values, { base, changed }) => setLimits(of, name, Object.entries(values).filter(([limit]) => changed.has(limit)), base)}
    >
      {({ values }) => (
        <>
          <p class="hint">{texts.about}</p>
          <div class="columns">
            {LIMITS[of].map((limit) => <LimitField key={limit} limit={limit} first={textOf(values[limit])} />)}
          </div>
        </>
      )}
    </EditForm>
  );
}

function LimitField({ limit, first }: { limit: LimitName; first: string }) {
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
    />
  );
}

/** A negative value means no limit. */
function textOf(limit: number | string | undefined): string {
  return limit === undefined || Number(limit) < 0 ? "" : String(limit);
}
