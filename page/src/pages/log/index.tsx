/** The newest lines of the logs of all nodes. New ones appear at the top. */
import { useState } from "preact/hooks";
import { AREAS, LINES_MAX, loadLog } from "../../api/log";
import { loadNodeNames } from "../../api/overview";
import { Choice } from "../../components/filter-select";
import { Freshness } from "../../components/load-status";
import { Search } from "../../components/search";
import { address, filter } from "../../state/router";
import { useLive } from "../../state/live";
import { t } from "../../i18n";
import { when } from "../../i18n/format";

export function LogPage() {
  const texts = t.value.log;
  const { levels } = texts;
  const { query } = address.value;
  const [isFollowed, setFollowed] = useState(true);
  const live = useLive((signal) => loadLog(query, signal), JSON.stringify(query), isFollowed ? undefined : null);
  const nodes = useLive(loadNodeNames, "", null).value ?? [];
  const found = live.value;
  return (
    <>
      <h1>{texts.title}</h1>
      <p class="hint">{texts.about}</p>
      <Freshness of={live} />
      <div class="row">
        <Search name="text" label={texts.search} isFirst />
        <Choice name="level" label={levels.name} values={[["", levels.all], ["info", levels.info], ["warning", levels.warning], ["error", levels.error]]} />
        <Choice name="area" label={texts.area} values={withAll(texts.areas, AREAS)} />
        <Choice name="node" label={texts.node} values={withAll(texts.nodes, nodes)} />
        <label class="check">
          <input type="checkbox" checked={isFollowed} onChange={(event) => setFollowed(event.currentTarget.checked)} /> {texts.follow}
        </label>
      </div>
      {found !== null && found.silent.length > 0 && <p class="stale">{texts.silent(found.silent.join(", "))}</p>}
      {found !== null && (
        <section class="card" aria-label={texts.title}>
          {found.lines.length === 0 && <p class="hint">{texts.none}</p>}
          <ol class="plain log">
            {found.lines.map(({ node, number, at_ms: at, level, area, message }) => (
              <li key={`${node} ${number} ${at}`} class={level}>
                <span class="hint">{when(at)}</span>
                <span>{node}</span>
                <span>{level}</span>
                <span class="hint">{area}</span>
                <code>{message}</code>
              </li>
            ))}
          </ol>
        </section>
      )}
      {found?.isCut && <button type="button" onClick={() => filter({ count: String(LINES_MAX) })}>{texts.more}</button>}
    </>
  );
}

/** Names that are shown as they are, and before them a text for all. */
function withAll(all: string, names: readonly string[]): [string, string][] {
  return [["", all], ...names.map((name): [string, string] => [name, name])];
}
