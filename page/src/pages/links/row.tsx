/** A link as a row: its ends, its state with the reason, and its numbers. */
import type { Link } from "../../api/links";
import { NodeLink } from "../../components/node-link";
import { t } from "../../i18n";
import { count, duration, formatRate, timestamp } from "../../i18n/format";
import { LinkActions } from "./actions";

const BADGES: Readonly<Record<string, string>> = { running: "fine", blocked: "warn", paused: "warn", failed: "bad" };
/** A shorter stall is usual, such as during a failover. */
const STALLED_S_MIN = 10;

export function LinkRow({ link, onChange }: { link: Link; onChange: () => void }) {
  const texts = t.value.links;
  const { columns } = texts;
  const about = [
    texts.types[link.type] ?? link.type,
    link.component === "federation-upstream" && texts.upstream(link.parameter),
    link.vhost !== "/" && link.vhost,
  ];
  return (
    <tr>
      <th scope="row">
        <bdi>{link.name}</bdi> <small class="hint">{about.filter(Boolean).join(" · ")}{link.node && <> · <NodeLink name={link.node} /></>}</small>
        {link.source !== "" && (
          <dl>
            <dt>{texts.from}</dt><dd>{link.source}</dd>
            <dt>{texts.to}</dt><dd>{link.destination}</dd>
          </dl>
        )}
        <LinkActions link={link} onChange={onChange} />
      </th>
      <td>
        <span class={`badge ${BADGES[link.state] ?? ""}`}>{texts.states[link.state] ?? link.state}</span>{" "}
        {link.stalled_s >= STALLED_S_MIN && <span class="badge bad">{texts.stalled(duration(link.stalled_s * 1000))}</span>}{" "}
        {link.exactly_once && <span class="badge">{texts.exactlyOnce}</span>}
        {link.reason !== "" && <p>{link.reason}</p>}
        {link.last_error_at !== null && link.last_error !== link.reason && (
          <p class="hint">{texts.lastError(timestamp(link.last_error_at))} {link.last_error}</p>
        )}
      </td>
      <td class="n" data-label={columns.rate}>{formatRate(link.rate)}</td>
      <td class="n" data-label={columns.lag}>
        {link.backlog === null && link.lag === 0 ? <span title={texts.unknownLag}>{count(undefined)}</span> : count(link.lag)}
      </td>
      <td class="n" data-label={columns.forwarded}>
        {count(link.forwarded)}
        {link.doubtful > 0 && <p class="hint" title={texts.doubtfulHint}>{texts.doubtful(count(link.doubtful))}</p>}
        {link.dropped > 0 && <p class="error">{texts.dropped(count(link.dropped))}</p>}
      </td>
    </tr>
  );
}
