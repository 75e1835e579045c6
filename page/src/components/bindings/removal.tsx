/** Removes a binding. The confirmation names it in full, and the auto-delete exchanges that go with it. */
import { autoDeletedWithout } from "../../api/auto-delete";
import { unbind, type Binding } from "../../api/bindings";
import { t } from "../../i18n";
import { ActionButton } from "../action-button";
import { Values } from "../values";
import { confirmUnbinding } from "./confirm-unbinding";

export function BindingRemoval({ binding, onDone }: { binding: Binding; onDone: () => void }) {
  const texts = t.value.bindings;
  const { vhost, source, destination, destination_type: kind, routing_key: key } = binding;
  const args = argumentsIn(binding);

  async function remove() {
    const details = <Values of={[[t.value.connection.vhost, vhost], [texts.key, `“${key}”`], [texts.arguments, args || "–"]]} />;
    const question = { text: texts.question(source, texts.kinds[kind], destination), action: texts.remove, details };
    if (!await confirmUnbinding(question, () => autoDeletedWithout(vhost, [binding]))) return false;
    await unbind(binding);
    onDone();
    return texts.removed(source, destination);
  }

  return <ActionButton name="remove-binding" action={texts.remove} label={`${texts.remove}: ${source} → ${destination} ${key} ${args}`.trim()} onAct={remove} />;
}

/** Values are JSON, so that 1 and "1" differ as they do for a headers exchange. */
export function argumentsIn(binding: Binding): string {
  return Object.entries(binding.arguments).map(([name, value]) => `${name}=${JSON.stringify(value)}`).join(", ");
}
