/** Bindings as rows. Each can be removed. */
import type { Binding, Place } from "../../api/bindings";
import { to } from "../../state/router";
import { t } from "../../i18n";
import { Careful } from "../confirm-button";

interface Props {
  bindings: readonly Binding[];
  /** Where the reader is: it needs no link. */
  of: Place;
  onRemove: (binding: Binding) => Promise<void>;
}

export function BindingsTable({ bindings, of, onRemove }: Props) {
  const texts = t.value.bindings;
  if (bindings.length === 0) return <p class="hint">{texts.none}</p>;
  return (
    <div class="wide" tabIndex={0} role="group" aria-labelledby="bindings">
      <table>
        <thead>
          <tr>
            <th>{texts.from}</th><th>{texts.to}</th><th>{texts.key}</th><th>{texts.arguments}</th><td />
          </tr>
        </thead>
        <tbody>
          {bindings.map((binding) => (
            <tr key={JSON.stringify([binding.source, binding.destination_type, binding.destination, binding.properties_key])}>
              <td><End place={{ kind: "exchange", name: binding.source }} vhost={binding.vhost} of={of} /></td>
              <td><End place={{ kind: binding.destination_type, name: binding.destination }} vhost={binding.vhost} of={of} /></td>
              <td><code>{binding.routing_key}</code></td>
              <td><code>{argumentsIn(binding)}</code></td>
              <td class="n">
                <Careful
                  isPlain
                  deed={texts.remove}
                  label={`${texts.remove}: ${binding.source} → ${binding.destination} ${binding.routing_key}`}
                  question={texts.question(binding.source, binding.destination)}
                  onYes={() => onRemove(binding)}
                />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

function End({ place, vhost, of }: { place: Place; vhost: string; of: Place }) {
  if (place.kind === of.kind && place.name === of.name) return <span class="hint">{t.value.bindings.this[of.kind]}</span>;
  return <><a href={to([`${place.kind}s`, vhost, place.name])}>{place.name}</a> <small class="hint">{t.value.bindings.kinds[place.kind]}</small></>;
}

function argumentsIn(binding: Binding): string {
  return Object.entries(binding.arguments).map(([name, value]) => `${name}=${typeof value === "string" ? value : JSON.stringify(value)}`).join(", ");
}
