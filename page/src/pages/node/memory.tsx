/** The memory of a node. Each of its processes has a limit of its own. */
import { loadMemory } from "../../api/node";
import type { NodeRow } from "../../api/overview";
import { Card } from "../../components/card";
import { LoadStatus } from "../../components/load-status";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { ProcessUse } from "./process-use";

/** Each request makes the node count again. */
const INTERVAL_MS = 5000;

export function Memory({ node }: { node: NodeRow }) {
  const texts = t.value.node.memory;
  const live = useLive((signal) => loadMemory(node.name, signal), "", INTERVAL_MS);
  const surveys = live.value;
  return (
    <Card title={t.value.nodes.memory} {...(node.mem_alarm && { tone: "bad" })}>
      {node.mem_alarm && <p class="error">{texts.alarm}</p>}
      <LoadStatus of={live} />
      {surveys !== null && (node.processes ?? [node]).map((process) => (
        <section key={process.name}>
          {node.processes && <h3>{texts.process(process.name)}</h3>}
          {process.running
            ? <ProcessUse process={process} survey={surveys.find((each) => each.process === process.name)} hasAdvice={node.mem_alarm ?? false} />
            : <p class="error">{texts.processDown}</p>}
        </section>
      ))}
    </Card>
  );
}
