/** A labelled figure inside `<dl class="numbers">`, optionally a link. */
import { count } from "../i18n/format";

export function Stat({ name, value, href }: { name: string; value: number | undefined; href?: string }) {
  return (
    <div>
      <dt>{name}</dt>
      <dd>{href === undefined ? count(value) : <a href={href}>{count(value)}</a>}</dd>
    </div>
  );
}
