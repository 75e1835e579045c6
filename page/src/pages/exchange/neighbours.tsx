/** An exchange's alternate exchange, and those whose messages it gets without counting or showing them. */
import type { Exchange } from "../../api/exchanges";
import { loadNeighbours } from "../../api/neighbours";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { linkTo } from "../../state/router";

const NAMED_MAX = 10;
/** The node looks through all exchanges of the virtual host for them. */
const INTERVAL_MS = 5000;

/** With `isLive`, the links lead to live views. */
export function Neighbours({ exchange, isLive }: { exchange: Exchange; isLive: boolean }) {
  const texts = t.value.exchanges.neighbours;
  const { vhost, name, policy } = exchange;
  const { value, error } = useLive((signal) => loadNeighbours(vhost, name, signal), "", INTERVAL_MS);
  if (value === null || error !== null) return null; // the view says what has failed
  const { alternate, sources } = value;
  const link = (other: string) => other === ""
    ? <span>{t.value.exchanges.default}</span>
    : <a key={other} href={linkTo(["exchanges", vhost, other, ...(isLive ? ["live"] : [])])}>{other}</a>;
  const isByPolicy = policy !== undefined && !("alternate-exchange" in exchange.arguments);
  return (
    <>
      {alternate !== null && (
        <p class="about">
          {texts.alternate} <span class="receivers">{link(alternate)}</span>
          {isByPolicy && <span class="hint">{texts.byPolicy(policy)}</span>}
        </p>
      )}
      {(sources.length > 0 || exchange.internal) && (
        <p class="about">
          {exchange.internal && `${texts.internal} `}
          {sources.length > 0 && `${texts.passedOn} `}
          <span class="receivers">
            {sources.slice(0, NAMED_MAX).map(link)}
            {sources.length > NAMED_MAX && "…"}
          </span>
        </p>
      )}
    </>
  );
}
