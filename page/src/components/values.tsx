/** The properties and headers of a message, as names and values. */
import type { ComponentChildren } from "preact";
import { escapeUnprintable } from "./payload";

/** `children`: more rows, whose values are not plain text. */
export function Values({ of, children }: { of: readonly (readonly [string, unknown])[]; children?: ComponentChildren }) {
  return (
    <dl class="values">
      {of.map(([name, value], index) => (
        <div key={index}>
          <dt>{escapeUnprintable(name)}</dt>
          <dd>{escapeUnprintable(typeof value === "string" ? value : JSON.stringify(value))}</dd>
        </div>
      ))}
      {children}
    </dl>
  );
}
