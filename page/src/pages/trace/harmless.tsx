/** The newest drops that are no losses. They stand apart, so that they alarm nobody and hide no loss. */
import { loadHarmlessDrops, newestOfEachKind, type Scope } from "../../api/trace";
import { Card } from "../../components/card";
import { LoadStatus } from "../../components/load-status";
import { t } from "../../i18n";
import { useLive } from "../../hooks/live";
import { Loss } from "./loss";

export function HarmlessDrops({ vhost, queue }: Scope) {
  const texts = t.value.trace;
  const live = useLive((signal) => loadHarmlessDrops({ vhost, queue }, signal), JSON.stringify([vhost, queue]));
  const drops = live.value ?? [];
  if (drops.length === 0) return null;
  return (
    <Card title={texts.harmless}>
      <p class="hint">{texts.aboutHarmless}</p>
      <LoadStatus of={live} />
      <ul class="plain short one-line">{newestOfEachKind(drops).map((drop, index) => <Loss key={index} loss={drop} />)}</ul>
    </Card>
  );
}
