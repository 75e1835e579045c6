/** A level of the tree. It links to its retained message, and expands to the levels below. */
import { useEffect, useState } from "preact/hooks";
import type { Level } from "../../api/mqtt";
import { linkTo, route } from "../../state/router";
import { t } from "../../i18n";
import { count } from "../../i18n/format";
import { escapeUnprintable } from "../../components/payload";
import { Levels } from "./levels";

export function LevelItem({ vhost, level, revision }: { vhost: string; level: Level; revision: number }) {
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
