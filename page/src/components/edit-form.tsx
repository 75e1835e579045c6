/**
 * A form that changes something which others may change too.
 *
 * It follows the node until the user types, and then keeps that version. `onSave` gets it, for `ifMatch`.
 */
import { Fragment, type ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Tagged } from "../api/client";
import { valuesOf, type Values } from "../hooks/form";
import { useJob } from "../hooks/job";
import { t } from "../i18n";
import { Form, type FormProps, type Submission } from "./form";
import { LoadStatus } from "./load-status";
import { Submit } from "./submit";

export interface Edit<T> extends Submission {
  /** The version that the user has edited. */
  base: T;
  /** The names of the fields whose values differ from those that the form began with. */
  changed: ReadonlySet<string>;
}

interface Props<T> extends Omit<FormProps, "onSubmit" | "formRef" | "children"> {
  /** Give the form a `key` if this can stand for another object. */
  load: (signal?: AbortSignal) => Promise<T>;
  /** Not called if no field has changed, unless by one of `buttons`. It resolves to false if nothing was saved. */
  onSave: (values: Values, edit: Edit<T>) => Promise<unknown>;
  /** The submit button's text, if it is not "Save". */
  action?: string;
  /** Behind the submit button. */
  buttons?: ComponentChildren;
  /** After the form: what acts on the version that it shows, such as a button that deletes it. */
  below?: (base: T) => ComponentChildren;
  /** The fields begin with input that the user has typed before, so the form counts as edited. */
  hasInput?: boolean;
  /** The input is saved or discarded. */
  onRestart?: () => void;
  /** The fields. They start afresh with each version, so they may keep their own state. */
  children: (base: T) => ComponentChildren;
}

export function EditForm<T extends Tagged>(props: Props<T>) {
  const { load, onSave, onInput, action, buttons, below, hasInput = false, onRestart, children, ...attributes } = props;
  const texts = t.value.forms;
  const latest = useJob(load, () => false);
  const [edited, setEdited] = useState<T | null>(null);
  const [restarts, setRestarts] = useState(0);
  const base = edited ?? latest.value;
  const version = `${restarts} ${base?.etag}`;
  const form = useRef<HTMLFormElement>(null);
  const initial = useRef<Values>({});
  useLayoutEffect(() => { initial.current = form.current ? valuesOf(form.current) : {}; }, [version]);
  useLayoutEffect(() => { if (hasInput) setEdited(base); }, [hasInput, base]);
  if (base === null) return <LoadStatus of={latest} />;

  function restart() {
    setEdited(null);
    setRestarts((old) => old + 1);
    onRestart?.();
  }

  async function save(values: Values, submission: Submission): Promise<unknown> {
    const names = Object.keys({ ...initial.current, ...values });
    const changed = new Set(names.filter((name) => values[name] !== initial.current[name]));
    if (changed.size === 0 && !hasInput && submission.button === "") {
      restart();
      return Promise.reject(new Error(texts.unchanged));
    }
    const result = await onSave(values, { ...submission, base: base!, changed });
    if (result === false) return false;
    // The change is saved, so a failure here is one of the view, which says so by itself.
    await load().then(latest.show, latest.reload);
    restart();
    return result;
  }

  return (
    <>
      <Form {...attributes} formRef={form} onSubmit={save} onInput={() => { setEdited(base); onInput?.(); }}>
        <LoadStatus of={latest} />
        <Fragment key={version}>{children(base)}</Fragment>
        {base.etag !== latest.value?.etag && (
          <p role="status" class="stale">{texts.outdated} <button type="button" onClick={restart}>{texts.restart}</button></p>
        )}
        <Submit action={action ?? texts.save} done={texts.saved}>{buttons}</Submit>
      </Form>
      {below?.(base)}
    </>
  );
}
