/** A labelled figure inside `<dl class="numbers">`, optionally a link. */
import { count } from "../i18n/format";

export function Stat({ name, value, href, note }: { name: string; value: number | string | undefined; href?: string; note?: string }) {
  const text = typeof value === "string" ? value : count(value);
  return (
    <div>
      <dt>{name}{note && `, ${note}`}</dt>
      <dd>{href === undefined ? text : <a href={href}>{text}</a>}</dd>
    </div>
  );
}
