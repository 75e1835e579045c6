/** The messages tab of a queue: the publish form, and the browser with its filters. */
import { useState } from "preact/hooks";
import { DEFAULT } from "../../api/exchanges";
import type { Queue } from "../../api/queues";
import { FilterSelect } from "../../components/filter-select";
import { Publish } from "../../components/publish";
import { Search } from "../../components/search";
import { t } from "../../i18n";
import { useAccess } from "../../hooks/access";
import { route, setQuery } from "../../state/router";
import { MessageList } from "./message-list";
import { StartFields } from "./start-fields";

const STATES = ["ready", "held", "delayed", "waiting"] as const;

export function Messages({ queue, onChange }: { queue: Queue; onChange: () => void }) {
  const texts = t.value.messages;
  const { vhost, name } = queue;
  const { query } = route.value;
  const [generation, setGeneration] = useState(0);
  const defaultExchange = { vhost, name: DEFAULT };
  const access = useAccess([queue, defaultExchange]);
  const mayBrowse = access.may("read", queue) && !queue.exclusive;
  const isStream = queue.type === "stream";
  const hint = isStream ? t.value.streams.browseHint : texts.readOnlyHint;
  const states = isStream ? ["delayed" as const] : [...STATES, ...(queue.retained ? ["retained" as const] : [])];
  const hasStart = isStream ? query.state !== "delayed" : query.state === "retained";

  function changed() {
    setGeneration((old) => old + 1);
    onChange();
  }

  if (!access.isLoaded) return null;
  return (
    <>
      {access.may("write", defaultExchange) && (
        <details class="card">
          <summary><h2>{t.value.publish.title}</h2></summary>
          <Publish vhost={vhost} exchange="" routingKey={name} onDone={changed} />
        </details>
      )}
      <section class="card" aria-labelledby="messages">
        <h2 id="messages">{texts.title}</h2>
        <p class="hint">{mayBrowse ? hint : queue.exclusive ? texts.exclusive : texts.needsRead}</p>
        {mayBrowse && (
          <>
            <div class="row message-filters">
              <Search name="text" label={texts.text} isFirst />
              <Search name="known_as" label={texts.knownAs} />
              <Search name="header" label={texts.header} />
              <Search name="routing_key" label={texts.key} />
              <FilterSelect
                name="state"
                label={texts.state}
                values={[["", isStream ? t.value.streams.state : texts.states.all], ...states.map((state) => [state, texts.states[state]] as const)]}
              />
              <button type="button" onClick={changed}>{texts.reload}</button>
              {query.ids && <button type="button" onClick={() => setQuery({ ids: "" })}>{t.value.keys.showAll}</button>}
            </div>
            {hasStart && <StartFields stream={queue.stream} />}
            <MessageList
              key={JSON.stringify(query)}
              queue={[vhost, name]}
              isStream={isStream}
              filters={hasStart ? query : { ...query, offset: "", since_ms: "" }}
              generation={generation}
              mayMove={access.maySome("write", vhost)}
              mayReschedule={access.may("write", queue) && query.state !== "waiting"}
              onChange={changed}
            />
          </>
        )}
      </section>
    </>
  );
}
