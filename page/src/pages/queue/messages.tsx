/** The messages of a queue: what to look for, what was found, and a way to add one. To look changes nothing. */
import { useState } from "preact/hooks";
import { Choice } from "../../components/filter-select";
import { Publish } from "../../components/publish";
import { Search } from "../../components/search";
import { address } from "../../state/router";
import { t } from "../../i18n";
import { FoundMessages } from "./message-list";

const STATES = ["ready", "held", "delayed"] as const;

export function Messages({ vhost, name, onChange }: { vhost: string; name: string; onChange: () => void }) {
  const texts = t.value.messages;
  const { query } = address.value;
  const [turn, setTurn] = useState(0);

  function changed() {
    setTurn((old) => old + 1);
    onChange();
  }

  return (
    <section class="card" aria-labelledby="messages">
      <h2 id="messages">{texts.title}</h2>
      <p class="hint">{texts.harmless}</p>
      <div class="row">
        <Search name="text" label={texts.text} isFirst />
        <Search name="header" label={texts.header} />
        <Search name="routing_key" label={texts.key} />
        <Choice
          name="state"
          label={texts.state}
          values={[["", texts.states.all], ...STATES.map((state) => [state, texts.states[state]] as const)]}
        />
        <button type="button" onClick={changed}>{texts.again}</button>
      </div>
      <FoundMessages key={JSON.stringify(query)} queue={[vhost, name]} filters={query} turn={turn} onChange={changed} />
      <Publish vhost={vhost} exchange="" routingKey={name} onDone={changed} />
    </section>
  );
}
