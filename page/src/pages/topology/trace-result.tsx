/** The queues that a message would reach, in words. */
import type { Way } from "../../api/bindings";
import { to } from "../../state/router";
import { t } from "../../i18n";
import { count } from "../../i18n/format";

const NAMED_MAX = 20;

export function Outcome({ vhost, way }: { vhost: string; way: Way }) {
  const texts = t.value.topology;
  if (way.queue_count === 0) return <p role="status" class="stale">{texts.lost}</p>;
  const others = way.queue_count - NAMED_MAX;
  return (
    <p role="status" class="outcome">
      {way.by_chance ? texts.chance : texts.reached}{" "}
      {way.queues.slice(0, NAMED_MAX).map((name) => <a key={name} href={to(["queues", vhost, name])}>{name}</a>)}
      {others > 0 && texts.others(count(others))}
    </p>
  );
}
