/** Imports definitions. Choosing a file starts a dry run; only the button applies it. */
import { useState } from "preact/hooks";
import { importDefinitions, planImport, type Plan } from "../../../api/definitions";
import { useAction } from "../../../hooks/action";
import { t } from "../../../i18n";
import { afterImport } from "./diff";
import { PlanView } from "./plan";
import { ScopeSelect } from "./scope-select";

export function Import() {
  const texts = t.value.admin.definitions;
  const [vhost, setVhost] = useState("");
  const [file, setFile] = useState<File | null>(null);
  const [plan, setPlan] = useState<Plan | null>(null);
  const [isDone, setDone] = useState(false);
  const { error, fields, state, run } = useAction();

  function preview(nextFile: File | null, nextVhost: string) {
    setFile(nextFile);
    setVhost(nextVhost);
    setPlan(null);
    setDone(false);
    if (nextFile !== null) void run(async () => setPlan(await planImport(nextFile, nextVhost)));
  }

  async function runImport(chosen: File, planned: Plan) {
    setDone(await run(async () => {
      // No second dry run: the import may have changed the caller's password.
      setPlan({ ...afterImport(planned), ...(await importDefinitions(chosen, vhost)) });
    }));
  }

  return (
    <section class="card" aria-labelledby="import">
      <h2 id="import">{texts.import}</h2>
      <p class="hint">{texts.importAbout}</p>
      <div class="row">
        <label>
          {texts.file}{" "}
          <input type="file" accept=".json,application/json" onChange={(event) => preview(event.currentTarget.files?.[0] ?? null, vhost)} />
        </label>
        <ScopeSelect label={texts.into} value={vhost} onChange={(next) => preview(file, next)} />
      </div>
      <p role="alert" class="error">{fields.file ?? error}</p>
      <p role="status" class={isDone ? "good" : "hint"}>{isDone ? texts.done : state === "busy" && texts.reading}</p>
      {plan !== null && <PlanView plan={plan} />}
      {file !== null && plan !== null && plan.changes.length > 0 && (
        <button type="button" class="main" disabled={state === "busy"} onClick={() => runImport(file, plan)}>{texts.go}</button>
      )}
    </section>
  );
}
