/** One page of the levels below a prefix. The next page follows on request. */
import { useState } from "preact/hooks";
import { loadLevels } from "../../api/mqtt";
import { LoadStatus } from "../../components/load-status";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { LevelItem } from "./level-item";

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
