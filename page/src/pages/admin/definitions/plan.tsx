/** The result of a dry run: counts, then the entities that are skipped, ineffective, changed or added. */
import type { Change, Plan, Entity } from "../../../api/definitions";
import { EffectsView } from "../../../components/effects";
import { Stat } from "../../../components/stat";
import { t } from "../../../i18n";
import { count } from "../../../i18n/format";
import { differencesOf, nameOf } from "./diff";

const SHOWN_MAX = 200;

export function PlanView({ plan }: { plan: Plan }) {
  const { counts, titles, nothing, secret } = t.value.admin.definitions;
  const [added, changed] = (["add", "change"] as const).map((action) => plan.changes.filter((each) => each.action === action));
  const noEffect = plan.no_effect ?? [];
  const same = Object.values(plan.same).reduce((sum, each) => sum + each, 0);
  return (
    <>
      <dl class="numbers">
        <Stat name={counts.add} value={added!.length} />
        <Stat name={counts.change} value={changed!.length} />
        <Stat name={counts.same} value={same} />
        <Stat name={counts.leftOut} value={plan.left_out.length} />
        <Stat name={counts.noEffect} value={noEffect.length} />
      </dl>
      {plan.changes.length === 0 && <p class="hint">{nothing}</p>}
      <EffectsView of={plan} />
      <EntityList title={titles.leftOut} entities={plan.left_out} shownMax={Infinity} show={({ reason }) => <span class="error">{reason}</span>} />
      <EntityList title={titles.noEffect} entities={noEffect} shownMax={Infinity} show={({ reason }) => reason} />
      <EntityList title={titles.change} entities={changed!} show={(each) => <Differences of={each} otherwise={secret} />} />
      <EntityList title={titles.add} entities={added!} show={() => null} />
    </>
  );
}

interface EntityListProps<T> {
  title: string;
  entities: readonly T[];
  shownMax?: number;
  show: (entity: T) => preact.ComponentChildren;
}

function EntityList<T extends { kind: string }>({ title, entities, shownMax = SHOWN_MAX, show }: EntityListProps<T>) {
  if (entities.length === 0) return null;
  return (
    <details open={entities.length <= SHOWN_MAX}>
      <summary>{title}</summary>
      <ul class="plain plan">
        {entities.slice(0, shownMax).map((each, number) => (
          <li key={number}><span class="hint">{each.kind}</span> <strong>{nameOf(each as unknown as Entity)}</strong> {show(each)}</li>
        ))}
      </ul>
      {entities.length > shownMax && <p class="hint">{t.value.admin.definitions.more(count(entities.length - shownMax))}</p>}
    </details>
  );
}

function Differences({ of, otherwise }: { of: Change; otherwise: string }) {
  const differences = differencesOf(of);
  if (differences.length === 0) return <>{otherwise}</>;
  return <>{differences.map(({ key, before, after }) => <code key={key}>{key}: <del>{before}</del> <ins>{after}</ins></code>)}</>;
}
