/** The level from which the nodes write each area of their logs. */
import { ApiError } from "../../api/client";
import { AREAS, LEVELS, loadLevels, saveLevels, type Levels } from "../../api/log";
import { EditForm, type Edit } from "../../components/edit-form";
import { SelectField } from "../../components/select-field";
import type { Values } from "../../hooks/form";
import { t } from "../../i18n";

export function LogLevels() {
  const texts = t.value.log.written;
  return (
    <EditForm name="log-levels" class="card" title={texts.title} load={loadLevels} onSave={save}>
      {({ value }) => (
        <>
          <p class="hint">{texts.about}</p>
          <div class="log-levels">
            {AREAS.map((area) => (
              <SelectField
                key={area}
                name={area}
                label={area}
                choices={["", ...LEVELS]}
                initial={value[area] ?? ""}
                textOf={(level) => level || texts.configured}
                hint={texts.areas[area]}
              />
            ))}
          </div>
        </>
      )}
    </EditForm>
  );
}

async function save(values: Values, { base }: Edit<Levels>): Promise<void> {
  const levels = Object.entries({ ...base.value, ...values }).filter(([, level]) => level !== "");
  await saveLevels(Object.fromEntries(levels), base).catch((error: ApiError) => {
    // The user has chosen no name: somebody else has set the first level.
    throw error.kind === "exists" ? new ApiError(error.status, error.message, {}, "conflict") : error;
  });
}
