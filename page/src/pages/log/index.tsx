/** The merged logs of all nodes, newest first. */
import { useState } from "preact/hooks";
import { AREAS, LINES_MAX, loadLog } from "../../api/log";
import { loadNodeNames } from "../../api/overview";
import { AsOf } from "../../components/as-of";
import { FilterSelect } from "../../components/filter-select";
import { LoadStatus } from "../../components/load-status";
import { NodeLink } from "../../components/node-link";
import { NodeText } from "../../components/node-text";
import { Search } from "../../components/search";
import { route, setQuery } from "../../state/router";
import { isAdministrator } from "../../state/session";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { timestamp } from "../../i18n/format";
import { LogLevels } from "./levels";

export function LogPage() {
  const texts = t.value.log;
  const { levels } = texts;
  const { query } = route.value;
  const [isFollowed, setFollowed] = useState(true);
  const [showsLevels, setShowsLevels] = useState(false);
  const live = useLive((signal) => loadLog(query, signal), JSON.stringify(query), isFollowed ? undefined : null);
  const nodes = useLive(loadNodeNames, "").value ?? [];
  const result = live.value;
  return (
    <>
      <h1>{texts.title}</h1>
      <p class="hint">{texts.about}</p>
      <LoadStatus of={live} />
      <div class="row">
        <Search name="text" label={texts.search} isFirst />
        <FilterSelect name="level" label={levels.name} values={[["", levels.all], ["info", levels.info], ["warning", levels.warning], ["error", levels.error]]} />
        <FilterSelect name="area" label={texts.area} values={withAll(texts.areas, AREAS)} />
        <FilterSelect name="node" label={texts.node} values={withAll(texts.nodes, nodes)} />
        <label class="check">
          <input type="checkbox" checked={isFollowed} onChange={(event) => setFollowed(event.currentTarget.checked)} /> {texts.follow}
        </label>
        {isAdministrator() && <button type="button" aria-expanded={showsLevels} onClick={() => setShowsLevels(!showsLevels)}>{texts.written.title}</button>}
      </div>
      {showsLevels && <LogLevels />}
      {!isFollowed && <AsOf of={live} />}
      {result !== null && result.unreachable.length > 0 && <p class="stale"><NodeText text={texts.unreachable(result.unreachable.join(", "))} /></p>}
      {result !== null && (
        <section class="card" aria-label={texts.title}>
          {result.lines.length === 0 && <p class="hint">{texts.none}</p>}
          <ol class="plain log">
            {result.lines.map(({ node, number, at_ms: at, level, area, message }) => (
              <li key={`${node} ${number} ${at}`} class={level}>
                <span class="hint">{timestamp(at)}</span>
                <span><NodeLink name={node} /></span>
                <span>{level}</span>
                <span class="hint">{area}</span>
                <code>{message}</code>
              </li>
            ))}
          </ol>
        </section>
      )}
      {result?.isTruncated && <button type="button" onClick={() => setQuery({ count: String(LINES_MAX) })}>{texts.more}</button>}
    </>
  );
}

/** Options for a drop-down: "all", then the names. */
function withAll(all: string, names: readonly string[]): [string, string][] {
  return [["", all], ...names.map((name): [string, string] => [name, name])];
}
