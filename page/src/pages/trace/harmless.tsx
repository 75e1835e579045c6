/** The newest drops that are no losses. They stand apart, so that they alarm nobody and hide no loss. */
import { loadHarmlessDrops, newestOfEachKind, type Scope } from "../../api/trace";
import { Card } from "../../components/card";
import { t } from "../../i18n";
import { useLive } from "../../hooks/live";
import { Loss } from "./loss";

export function HarmlessDrops({ vhost, queue }: Scope) {
  const texts = t.value.trace;
  const drops = useLive((signal) => loadHarmlessDrops({ vhost, queue }, signal), JSON.stringify([vhost, queue])).value ?? [];
  if (drops.length === 0) return null;
  return (
    <Card title={texts.harmless}>
      <p class="hint">{texts.aboutHarmless}</p>
      <ul class="plain short one-line">{newestOfEachKind(drops).map((drop, index) => <Loss key={index} loss={drop} />)}</ul>
    </Card>
  );
}
