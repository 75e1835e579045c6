/** One page of the levels below a prefix. The next page follows on request. */
import { useEffect, useState } from "preact/hooks";
import { loadLevels, type Level } from "../../api/mqtt";
import { LoadStatus } from "../../components/load-status";
import { escapeUnprintable } from "../../components/payload";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { linkTo, route } from "../../state/router";

interface Props {
  vhost: string;
  prefix: string;
  cursor: string;
  revision: number;
}

export function Levels({ vhost, prefix, cursor, revision }: Props) {
  const texts = t.value.mqtt;
  const live = useLive((signal) => loadLevels(vhost, prefix, cursor, signal), JSON.stringify([cursor, revision]), null);
  const [hasMore, setHasMore] = useState(false);
  const page = live.value;
  return (
    <>
      <LoadStatus of={live} />
      {page?.items.length === 0 && cursor === "" && <p class="hint">{texts.noTopics}</p>}
      <ul class="plain tree">
        {page?.items.map((level) => <LevelItem key={level.level} vhost={vhost} level={level} revision={revision} />)}
      </ul>
      {page?.next != null && (hasMore
        ? <Levels vhost={vhost} prefix={prefix} cursor={page.next} revision={revision} />
        : <button type="button" onClick={() => setHasMore(true)}>{texts.more}</button>)}
    </>
  );
}

/** A level of the tree. It links to its retained message, and expands to the levels below. */
function LevelItem({ vhost, level, revision }: { vhost: string; level: Level; revision: number }) {
  const texts = t.value.mqtt;
  const { topic, topics_below: below } = level;
  const selected = route.value.query.topic ?? "";
  const hasSelected = selected.startsWith(`${topic}/`);
  const [isOpen, setOpen] = useState(hasSelected);
  useEffect(() => { if (hasSelected) setOpen(true); }, [hasSelected]);
  const name = level.level === "" ? <em>{texts.emptyLevel}</em> : escapeUnprintable(level.level);
  return (
    <li>
      <div>
        {below === 0 ? <span /> : (
          <button type="button" class="quiet" aria-expanded={isOpen} aria-label={texts.below(`${topic}/`)} onClick={() => setOpen(!isOpen)} />
        )}
        <span>
          {level.retained
            ? <a href={linkTo(["mqtt", "topics"], { vhost, topic })} aria-current={topic === selected ? "true" : undefined}>{name}</a>
            : <span onClick={() => setOpen(!isOpen)}>{name}</span>}
          {below > 0 && <small class="hint"> {count(below)}</small>}
        </span>
      </div>
      {isOpen && below > 0 && <div class="below"><Levels vhost={vhost} prefix={`${topic}/`} cursor="" revision={revision} /></div>}
    </li>
  );
}
