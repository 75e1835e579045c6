/** A node's use of the processor, in percent of one core. Each of its processes can fill about one. */
import { t } from "../../i18n";
import { percent } from "../../i18n/format";

const BUSY = 0.85;

export function Processor({ msPerS, processes }: { msPerS: number; processes: number }) {
  const cores = msPerS / 1000;
  return (
    <span class={cores >= BUSY * processes ? "load busy" : "load"} title={t.value.nodes.processorOf(percent(processes))}>
      <meter aria-hidden value={cores} max={processes} />{percent(cores)}
    </span>
  );
}
