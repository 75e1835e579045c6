/** Alarms, each with advice. */
import { t } from "../../i18n";
import { timestamp } from "../../i18n/format";
import { NodeText } from "../node-text";
import type { MergedAlarm } from "./merge";

export function AlarmList({ alarms }: { alarms: readonly MergedAlarm[] }) {
  const { alarms: { advice }, overview: { since } } = t.value;
  return (
    <ul>
      {alarms.map(({ name, text, nodes, since_ms }) => (
        <li key={name + text}>
          {nodes.length > 0 && <NodeText text={`${nodes.join(", ")}: `} />}<strong><NodeText text={text} /></strong>{" "}
          {since_ms !== null && `(${since(timestamp(since_ms))})`}
          {Object.hasOwn(advice, name) && <p><NodeText text={advice[name] ?? ""} /></p>}
        </li>
      ))}
    </ul>
  );
}
