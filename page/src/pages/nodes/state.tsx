/** Whether a member runs, whether it joins or leaves, and how many of its processes are up. */
import type { Member } from "../../api/cluster";
import { t } from "../../i18n";
import { count } from "../../i18n/format";

export function MemberState({ member: { state, processes }, isRunning }: { member: Member; isRunning: boolean }) {
  const { nodes: texts, members: more } = t.value;
  return (
    <>
      <span class={isRunning ? "up" : "down"}>{isRunning ? texts.running : texts.down}</span>
      {state !== "active" && `, ${more.states[state]}`}
      {processes.length > 1 && `, ${more.processes(count(processes.filter((each) => each.is_up).length), count(processes.length))}`}
    </>
  );
}

export function placeOf({ zone, host }: Member): string {
  return [zone, host].filter(Boolean).join(", ");
}
