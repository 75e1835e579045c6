/** A number with its name below, as a part of a list `<dl class="numbers">`. It is a link if there is more to see. */
import { count } from "../i18n/format";

export function Number({ name, value, href }: { name: string; value: number; href?: string }) {
  return (
    <div>
      <dt>{name}</dt>
      <dd>{href === undefined ? count(value) : <a href={href}>{count(value)}</a>}</dd>
    </div>
  );
}
