/**
 * Sets the patterns of a permission or a topic permission.
 *
 * What the user has typed stays when another target is chosen. The other fields show what is stored for the target.
 */
import type { ComponentChildren } from "preact";
import { useId, useState } from "preact/hooks";
import type { Action } from "../../../api/own-permissions";
import { loadGrant, setGrant, type Patterns, type Target } from "../../../api/permissions";
import { EditForm } from "../../../components/edit-form";
import { PatternField } from "../../../components/pattern-field";

interface Props {
  name: string;
  title: string;
  about: string;
  /** The submit button's text. */
  action: string;
  target: Target;
  fields: readonly { name: Action; label: string; hint?: string }[];
  onSaved: () => void;
  /** The controls that choose the target. */
  children: ComponentChildren;
}

export function GrantForm({ name, title, about, action, target, fields, onSaved, children }: Props) {
  const id = useId();
  const [typed, setTyped] = useState<Patterns>({});
  const { user, vhost, exchange } = target;
  const context = exchange === undefined ? { vhost } : { vhost, topic: { exchange, user } };

  function noteInput(event: Event) {
    const field = event.target as HTMLInputElement;
    setTyped((old) => ({ ...old, [field.name]: field.value }));
  }

  return (
    <div class="inner" role="group" aria-labelledby={id}>
      <h2 id={id}>{title}</h2>
      <p class="hint">{about}</p>
      <div class="columns target">{children}</div>
      <EditForm
        key={JSON.stringify(target)}
        name={name}
        label={title}
        action={action}
        load={(signal) => loadGrant(target, signal)}
        onSave={(patterns, { base }) => setGrant(target, patterns, base).then(onSaved)}
        hasInput={Object.keys(typed).length > 0}
        onRestart={() => setTyped({})}
      >
        {(stored) => (
          <div class="columns" onInput={noteInput}>
            {fields.map((field) => <PatternField key={field.name} {...field} value={typed[field.name] ?? stored[field.name] ?? ""} context={context} />)}
          </div>
        )}
      </EditForm>
    </div>
  );
}
