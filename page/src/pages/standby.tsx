/** The only page of a standby: how old its copy is, and why. */
import { loadSite } from "../api/standby";
import { Card } from "../components/card";
import { LoadStatus } from "../components/load-status";
import { NodeText } from "../components/node-text";
import { Stat } from "../components/stat";
import { Values } from "../components/values";
import { t } from "../i18n";
import { dateTime, duration, size } from "../i18n/format";
import { useLive } from "../hooks/live";

/** A standby has no event stream. */
const POLL_INTERVAL_MS = 2000;

export function StandbyPage() {
  const texts = t.value.standby;
  const site = useLive(loadSite, "", POLL_INTERVAL_MS);
  const following = site.value?.following;
  return (
    <>
      <LoadStatus of={site} />
      <h1>{texts.ownTitle}</h1>
      <p class="hint"><NodeText text={texts.about} /></p>
      {following && (
        <>
          {following.error !== "" && <p class="alarms" role="status"><strong>{texts.error}</strong> <NodeText text={following.error} /></p>}
          <dl class="numbers card">
            <Stat name={texts.state} value={texts.states[following.state]} />
            <Stat name={texts.age} note={following.is_too_old ? texts.tooOld : ""} value={following.age_ms === null ? texts.noCopy : duration(following.age_ms)} />
            {following.state === "copying" && <Stat name={texts.copied} value={size(following.copied_bytes)} />}
            <Stat name={texts.received} value={size(following.received_bytes)} />
          </dl>
          <Card title={texts.details}>
            <Values
              of={[
                [texts.primary, following.primary],
                [texts.instant, following.instant_ms === null ? "–" : dateTime(following.instant_ms)],
                [texts.ownName, following.name],
                [texts.node, following.node],
              ]}
            />
          </Card>
        </>
      )}
    </>
  );
}
