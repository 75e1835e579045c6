/** What an import would do: numbers first, then each thing that is left out, has no effect, is changed or added. */
import type { Change, Plan, Thing } from "../../../api/definitions";
import { Number } from "../../../components/stat";
import { t } from "../../../i18n";
import { count } from "../../../i18n/format";
import { differencesOf, nameOf } from "./diff";

const SHOWN_MAX = 200;

export function PlanView({ plan }: { plan: Plan }) {
  const { counts, titles, nothing, secret } = t.value.admin.definitions;
  const [added, changed] = (["add", "change"] as const).map((action) => plan.changes.filter((each) => each.action === action));
  const idle = plan.no_effect ?? [];
  const same = Object.values(plan.same).reduce((sum, each) => sum + each, 0);
  return (
    <>
      <dl class="numbers">
        <Number name={counts.add} value={added!.length} />
        <Number name={counts.change} value={changed!.length} />
        <Number name={counts.same} value={same} />
        <Number name={counts.leftOut} value={plan.left_out.length} />
        <Number name={counts.noEffect} value={idle.length} />
      </dl>
      {plan.changes.length === 0 && <p class="hint">{nothing}</p>}
      <Things title={titles.leftOut} things={plan.left_out} shownMax={Infinity} show={({ reason }) => <span class="error">{reason}</span>} />
      <Things title={titles.noEffect} things={idle} shownMax={Infinity} show={({ reason }) => reason} />
      <Things title={titles.change} things={changed!} show={(each) => <Differences of={each} otherwise={secret} />} />
      <Things title={titles.add} things={added!} show={() => null} />
    </>
  );
}

interface ThingsProps<T> {
  title: string;
  things: readonly T[];
  shownMax?: number;
  show: (thing: T) => preact.ComponentChildren;
}

function Things<T extends { kind: string }>({ title, things, shownMax = SHOWN_MAX, show }: ThingsProps<T>) {
  if (things.length === 0) return null;
  return (
    <details open={things.length <= SHOWN_MAX}>
      <summary>{title}</summary>
      <ul class="plain plan">
        {things.slice(0, shownMax).map((each, number) => (
          <li key={number}><span class="hint">{each.kind}</span> <strong>{nameOf(each as unknown as Thing)}</strong> {show(each)}</li>
        ))}
      </ul>
      {things.length > shownMax && <p class="hint">{t.value.admin.definitions.more(count(things.length - shownMax))}</p>}
    </details>
  );
}

function Differences({ of, otherwise }: { of: Change; otherwise: string }) {
  const found = differencesOf(of);
  if (found.length === 0) return <>{otherwise}</>;
  return <>{found.map(({ key, before, after }) => <code key={key}>{key}: <del>{before}</del> <ins>{after}</ins></code>)}</>;
}
