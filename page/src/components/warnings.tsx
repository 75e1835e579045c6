/** What a change would drop or switch off, as the node words it. */
import type { Warning } from "../api/effects";
import { t } from "../i18n";
import { count, withVisibleSpaces } from "../i18n/format";

const SHOWN_MAX = 200;

export function Warnings({ of: warnings }: { of: readonly Warning[] }) {
  const { warnings: texts, definitions } = t.value.admin;
  if (warnings.length === 0) return null;
  return (
    <div class="warnings" tabIndex={0} role="group" aria-label={texts.title(count(warnings.length))}>
      <strong>{texts.title(count(warnings.length))}</strong>
      <ul class="plain plan">
        {warnings.slice(0, SHOWN_MAX).map(({ kind, vhost, name, reason }, number) => (
          <li key={number}>
            <span class="hint">{kind}</span> <strong>{withVisibleSpaces(name)}</strong>{vhost !== "/" && <small> {vhost}</small>}: {reason}
          </li>
        ))}
      </ul>
      {warnings.length > SHOWN_MAX && <p class="hint">{definitions.more(count(warnings.length - SHOWN_MAX))}</p>}
    </div>
  );
}
