/** The effects of a change: where it is not in force, what it drops or switches off, and which settings it alters. */
import type { Effects, Group, PolicyFix } from "../api/effects";
import { t } from "../i18n";
import { count } from "../i18n/format";
import { Copy } from "./copy";
import { Meaning } from "./meaning";
import { Warnings } from "./warnings";

const GROUPS_MAX = 50;
const NAMES_MAX = 10;
/** A smaller number of milliseconds or bytes is easy to read as it is. */
const SPELLED_MIN = 1000;

interface Props {
  of: Effects;
  /** Offers to take the fix of a hidden policy into a form. */
  onFix?: ((fix: PolicyFix) => void) | undefined;
}

export function EffectsView({ of: { warnings = [], changed, overridden = [] }, onFix }: Props) {
  const { effects: texts, definitions } = t.value.admin;
  const total = (changed ?? []).reduce((sum, each) => sum + each.names.length, 0);
  const more = (all: readonly unknown[]) => all.length > GROUPS_MAX && <p class="hint">{definitions.more(count(all.length - GROUPS_MAX))}</p>;
  return (
    <>
      {overridden.length > 0 && (
        <div class="warnings" tabIndex={0} role="group" aria-label={texts.overridden}>
          <strong>{texts.overridden}</strong>
          <ul class="plain plan">
            {overridden.slice(0, GROUPS_MAX).map(({ reason, remedy, commands, instead, ...group }, number) => (
              <li key={number}>
                {subject(group)}: <span lang="en">{reason}.{remedy && ` ${remedy}.`}</span>
                {commands.map((command) => <div key={command} class="fix"><code class="command">{command}</code><Copy text={command} /></div>)}
                {instead !== null && onFix && <button type="button" onClick={() => onFix(instead)}>{texts.fix}</button>}
              </li>
            ))}
          </ul>
          {more(overridden)}
        </div>
      )}
      <Warnings of={warnings} />
      {changed?.length === 0 && <p class="hint">{texts.unchanged}</p>}
      {changed !== undefined && total > 0 && (
        <div class="warnings changed" tabIndex={0} role="group" aria-label={texts.changed(count(total))}>
          <strong>{texts.changed(count(total))}</strong>
          <ul class="plain plan">
            {changed.slice(0, GROUPS_MAX).map((change, number) => (
              <li key={number}>
                {subject(change)}
                {change.settings.map(({ key, before, after }) => <code key={key}>{key}: {shown(key, before)} → {shown(key, after)}</code>)}
              </li>
            ))}
          </ul>
          {more(changed)}
        </div>
      )}
    </>
  );
}

function subject({ kind, vhost, names }: Group) {
  const rest = names.length - NAMES_MAX;
  return (
    <>
      <span class="hint">{kind}</span> <strong>{names.slice(0, NAMES_MAX).join(", ")}</strong>
      {rest > 0 && ` ${t.value.admin.effects.others(count(rest))}`}
      {vhost !== "/" && <small> {vhost}</small>}
    </>
  );
}

function shown(key: string, value: unknown) {
  if (value === null) return t.value.admin.effects.unset;
  return <>{JSON.stringify(value)}{typeof value === "number" && value >= SPELLED_MIN && <> <Meaning name={key} text={String(value)} /></>}</>;
}
