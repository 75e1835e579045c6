/** Where something happened to a message: in a queue, or else at the exchange to which it was published. */
import { DEFAULT } from "../../api/exchanges";
import type { TraceEvent } from "../../api/trace";
import { QueueLink } from "../../components/queue-link";
import { linkTo } from "../../state/router";
import { escapeUnprintable } from "../../components/payload";

export function Place({ of: { vhost, queue, exchange, routing_key: key } }: { of: Pick<TraceEvent, "vhost" | "queue" | "exchange" | "routing_key"> }) {
  if (queue) return <QueueLink vhost={vhost} name={queue} />;
  return (
    <>
      <a href={linkTo(["exchanges", vhost, exchange || DEFAULT])}>{exchange || DEFAULT}</a>
      <small class="hint"> {escapeUnprintable(key ?? "")}{vhost !== "/" && ` · ${vhost}`}</small>
    </>
  );
}
