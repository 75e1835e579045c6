/** The properties and headers of a message, as names and values. */
import { escapeUnprintable } from "./payload";

export function Values({ of }: { of: readonly (readonly [string, unknown])[] }) {
  return (
    <dl class="values">
      {of.map(([name, value], index) => (
        <div key={index}>
          <dt>{escapeUnprintable(name)}</dt>
          <dd>{escapeUnprintable(typeof value === "string" ? value : JSON.stringify(value))}</dd>
        </div>
      ))}
    </dl>
  );
}
