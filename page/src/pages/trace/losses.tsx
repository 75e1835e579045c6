/** The newest losses that the nodes remember, of all queues or of one. */
import { loadLosses, newestOfEachKind } from "../../api/trace";
import { Card } from "../../components/card";
import { LoadStatus } from "../../components/load-status";
import { NodeText } from "../../components/node-text";
import { t } from "../../i18n";
import { useLive } from "../../hooks/live";
import { linkTo } from "../../state/router";
import { Loss } from "./loss";

const EACH_KIND_MAX = 3;

export function LossList({ vhost, queue }: { vhost: string | undefined; queue: string | undefined }) {
  const texts = t.value.trace;
  const live = useLive((signal) => loadLosses({ vhost, queue }, signal), "");
  const { events, silent_nodes: silent = [] } = live.value ?? {};
  const shown = queue ? events : events && newestOfEachKind(events, EACH_KIND_MAX);
  const about = queue ? texts.sample : texts.newest;
  return (
    <Card title={queue ? texts.lossesOf(queue) : texts.losses} more={Boolean(queue) && [texts.allLosses, linkTo(["trace"])]}>
      <p class="hint">{events?.length === 0 ? texts.noLosses : about} {silent.length > 0 && <NodeText text={t.value.attention.silent(silent.join(", "))} />}</p>
      <LoadStatus of={live} />
      <ul class="plain short one-line">{shown?.map((loss, index) => <Loss key={index} loss={loss} />)}</ul>
    </Card>
  );
}
