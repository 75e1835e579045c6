/** Bindings as rows. Each can be removed. */
import type { Binding, Endpoint } from "../../api/bindings";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { withVisibleSpaces } from "../../i18n/format";
import { argumentsIn, BindingRemoval } from "./removal";

interface Props {
  bindings: readonly Binding[];
  /** The endpoint whose page this is. It gets no link. */
  of: Endpoint;
  mayRemove: (binding: Binding) => boolean;
  onRemoved: () => void;
}

export function BindingsTable({ bindings, of, mayRemove, onRemoved }: Props) {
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
              <td><EndpointLink endpoint={{ kind: "exchange", name: binding.source }} vhost={binding.vhost} of={of} /></td>
              <td><EndpointLink endpoint={{ kind: binding.destination_type, name: binding.destination }} vhost={binding.vhost} of={of} /></td>
              <td><code>{withVisibleSpaces(binding.routing_key)}</code></td>
              <td><code>{argumentsIn(binding)}</code></td>
              <td class="n">{mayRemove(binding) && <BindingRemoval binding={binding} onDone={onRemoved} />}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

function EndpointLink({ endpoint, vhost, of }: { endpoint: Endpoint; vhost: string; of: Endpoint }) {
  if (endpoint.kind === of.kind && endpoint.name === of.name) return <span class="hint">{t.value.bindings.this[of.kind]}</span>;
  return <><a href={linkTo([`${endpoint.kind}s`, vhost, endpoint.name])}>{withVisibleSpaces(endpoint.name)}</a> <small class="hint">{t.value.bindings.kinds[endpoint.kind]}</small></>;
}
