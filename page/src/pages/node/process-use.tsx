/** What one process uses of its limit, and who holds that. */
import type { ProcessMemory } from "../../api/node";
import type { NodeRow } from "../../api/overview";
import { NodeText } from "../../components/node-text";
import { QueueLink } from "../../components/queue-link";
import { t } from "../../i18n";
import { percent, size } from "../../i18n/format";

const HOLDERS_MAX = 5;

interface Props {
  process: Pick<NodeRow, "name" | "mem_used" | "mem_limit">;
  /** Absent while the process is still counting. */
  survey: ProcessMemory | undefined;
  /** Whether to say what frees the largest holder. That is noise unless memory is short. */
  hasAdvice: boolean;
}

export function ProcessUse({ process: { name, mem_used: resident = 0, mem_limit: limit = 0 }, survey, hasAdvice }: Props) {
  const texts = t.value.node.memory;
  const used = survey?.used_bytes ?? resident;
  const others = survey && [
    [texts.smaller, survey.holders.slice(HOLDERS_MAX).reduce((sum, { bytes }) => sum + bytes, 0)],
    [texts.program, survey.program_bytes], [texts.freed, survey.freed_bytes], [texts.unexplained, survey.unexplained_bytes],
  ] as const;
  return (
    <>
      <p class="gauge">
        <meter aria-hidden value={used} max={limit} />
        <strong>{texts.used(size(used), size(limit), percent(used / Math.max(limit, 1)))}</strong>
      </p>
      <p class="hint">{survey ? texts.resident(size(resident)) : texts.counting}</p>
      {survey && (
        <table class="holders" aria-label={texts.holdersOf(name)}>
          <thead><tr><th>{texts.holder}</th><th class="n">{texts.size}</th></tr></thead>
          <tbody>
            {survey.holders.slice(0, HOLDERS_MAX).map(({ holder, name: label, bytes, advice, vhost, queue, queue_bytes: ofQueue }, rank) => (
              <tr key={holder}>
                <th scope="row" class="named">
                  <span lang="en">{label}</span>
                  {vhost !== null && queue !== null && <div class="hint">{texts.largest(size(ofQueue))} <QueueLink vhost={vhost} name={queue} /></div>}
                  {hasAdvice && rank === 0 && <div class="hint">{texts.advice} <span lang="en"><NodeText text={advice} /></span></div>}
                </th>
                <td class="n">{size(bytes)}</td>
              </tr>
            ))}
            {others?.filter(([, bytes]) => bytes > 0).map(([label, bytes]) => (
              <tr key={label}><th scope="row" class="named">{label}</th><td class="n">{size(bytes)}</td></tr>
            ))}
          </tbody>
        </table>
      )}
    </>
  );
}
