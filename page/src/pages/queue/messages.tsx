/** The message browser of a queue: filters, results and the publish form. */
import { useState } from "preact/hooks";
import { FilterSelect } from "../../components/filter-select";
import { Publish } from "../../components/publish";
import { Search } from "../../components/search";
import { route } from "../../state/router";
import { t } from "../../i18n";
import { MessageList } from "./message-list";

const STATES = ["ready", "held", "delayed"] as const;

export function Messages({ vhost, name, onChange }: { vhost: string; name: string; onChange: () => void }) {
  const texts = t.value.messages;
  const { query } = route.value;
  const [generation, setGeneration] = useState(0);

  function changed() {
    setGeneration((old) => old + 1);
    onChange();
  }

  return (
    <section class="card" aria-labelledby="messages">
      <h2 id="messages">{texts.title}</h2>
      <p class="hint">{texts.readOnlyHint}</p>
      <div class="row">
        <Search name="text" label={texts.text} isFirst />
        <Search name="header" label={texts.header} />
        <Search name="routing_key" label={texts.key} />
        <FilterSelect
          name="state"
          label={texts.state}
          values={[["", texts.states.all], ...STATES.map((state) => [state, texts.states[state]] as const)]}
        />
        <button type="button" onClick={changed}>{texts.reload}</button>
      </div>
      <MessageList key={JSON.stringify(query)} queue={[vhost, name]} filters={query} generation={generation} onChange={changed} />
      <Publish vhost={vhost} exchange="" routingKey={name} onDone={changed} />
    </section>
  );
}
