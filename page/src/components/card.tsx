/** A section with a heading, and beside it a link to more. */
import type { ComponentChildren } from "preact";
import { useId } from "preact/hooks";

interface Props {
  title: string;
  /** The text of the link, and its target. */
  more?: readonly [string, string] | false;
  tone?: "bad" | "warn";
  children: ComponentChildren;
}

export function Card({ title, more, tone, children }: Props) {
  const id = useId();
  return (
    <section class={`card ${tone ?? ""}`} aria-labelledby={id}>
      <div class="title">
        <h2 id={id}>{title}</h2>
        {more && <a href={more[1]}>{more[0]}</a>}
      </div>
      {children}
    </section>
  );
}
