/** What an import would do, or has done: counts, then the entities that are skipped, ineffective, changed or added. */
import type { Change, Plan } from "../../../api/definitions";
import { EffectsView } from "../../../components/effects";
import { Stat } from "../../../components/stat";
import { t } from "../../../i18n";
import { count } from "../../../i18n/format";
import { differencesOf, nameOf, passwordChangeOf } from "./diff";

const SHOWN_MAX = 200;

interface Props {
  plan: Plan;
  /** After the import: the changes that it has not made. The plan then has only the others. */
  missing?: readonly Change[] | undefined;
}

export function PlanView({ plan, missing }: Props) {
  const { counts, titles, nothing, ...texts } = t.value.admin.definitions;
  const isPreview = missing === undefined;
  const words = isPreview ? texts.planned : texts.made;
  const added = plan.changes.filter((each) => each.action === "add");
  const changed = plan.changes.filter((each) => each.action === "change");
  const same = Object.values(plan.same).reduce((sum, each) => sum + each, 0);
  return (
    <>
      <dl class="numbers">
        <Stat name={words.counts.add} value={added.length} />
        <Stat name={words.counts.change} value={changed.length} />
        {!isPreview && missing.length > 0 && <Stat name={counts.missing} value={missing.length} />}
        <Stat name={counts.same} value={same} />
        <Stat name={counts.leftOut} value={plan.left_out.length} />
        <Stat name={counts.noEffect} value={plan.no_effect.length} />
      </dl>
      {isPreview && plan.changes.length === 0 && <p class="hint">{nothing}</p>}
      {isPreview && <EffectsView of={plan} />}
      <EntityList title={titles.missing} entities={missing ?? []} shownMax={Infinity} show={() => null} />
      <EntityList title={titles.leftOut} entities={plan.left_out} shownMax={Infinity} show={({ reason }) => <span class="error">{reason}</span>} />
      <EntityList title={titles.noEffect} entities={plan.no_effect} shownMax={Infinity} show={({ reason }) => reason} />
      <EntityList title={words.titles.change} entities={changed} shownMax={Infinity} show={(each) => <Differences of={each} />} />
      <EntityList title={words.titles.add} entities={added} show={() => null} />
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
          <li key={number}><span class="hint">{each.kind}</span> <strong>{nameOf(each)}</strong> {show(each)}</li>
        ))}
      </ul>
      {entities.length > shownMax && <p class="hint">{t.value.admin.definitions.more(count(entities.length - shownMax))}</p>}
    </details>
  );
}

function Differences({ of }: { of: Change }) {
  const password = passwordChangeOf(of);
  return (
    <>
      {password !== null && <code><ins>{t.value.admin.definitions.password[password]}</ins></code>}
      {differencesOf(of).map(({ key, before, after }) => <code key={key}>{key}: <del>{before}</del> <ins>{after}</ins></code>)}
    </>
  );
}
