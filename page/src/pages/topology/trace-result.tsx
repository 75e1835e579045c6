/** The queues that a traced message would reach. */
import type { RouteTrace } from "../../api/bindings";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { count } from "../../i18n/format";

const NAMED_MAX = 20;

export function TraceResult({ vhost, trace }: { vhost: string; trace: RouteTrace }) {
  const texts = t.value.topology;
  if (trace.queue_count === 0) return <p role="status" class="stale">{texts.lost}</p>;
  const others = trace.queue_count - NAMED_MAX;
  return (
    <p role="status" class="outcome">
      {trace.random ? texts.random : texts.reached}{" "}
      {trace.queues.slice(0, NAMED_MAX).map((name) => <a key={name} href={linkTo(["queues", vhost, name])}>{name}</a>)}
      {others > 0 && texts.others(count(others))}
    </p>
  );
}
