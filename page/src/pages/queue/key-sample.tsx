/** Whose messages wait in a queue of any kind: a sample by a header or a property, taken on request. */
import { useState } from "preact/hooks";
import { sampleKeys } from "../../api/keys";
import type { Queue } from "../../api/queues";
import { Card } from "../../components/card";
import { Form } from "../../components/form";
import { LoadStatus } from "../../components/load-status";
import { t } from "../../i18n";
import { count, percent } from "../../i18n/format";
import { useAccess } from "../../hooks/access";
import type { Values } from "../../hooks/form";
import { useLive } from "../../hooks/live";
import { route, setQuery } from "../../state/router";
import { KeyName } from "./key-name";

export function KeySample({ queue }: { queue: Queue }) {
  const texts = t.value.keys.sample;
  const by = route.value.query.sample ?? "";
  const [round, setRound] = useState(0);
  const isReadable = useAccess([queue]).may("read", queue) && !queue.exclusive && queue.type !== "stream";
  if (!isReadable) return null;

  async function take(values: Values) {
    const wanted = values["by"]?.trim() ?? "";
    if (wanted === by) setRound(round + 1);
    else setQuery({ sample: wanted });
  }

  return (
    <Card title={texts.title}>
      <p class="hint">{texts.about}</p>
      <Form name="key-sample" class="row" onSubmit={take}>
        <label>{texts.by} <input key={by} name="by" defaultValue={by || "routing-key"} required autocomplete="off" spellcheck={false} /></label>
        <button type="submit">{texts.take}</button>
      </Form>
      {by && <Result key={`${round} ${by}`} queue={queue} by={by} />}
    </Card>
  );
}

function Result({ queue, by }: { queue: Queue; by: string }) {
  const texts = t.value.keys.sample;
  const live = useLive((signal) => sampleKeys(queue, by, signal), `${queue.vhost} ${queue.name}`, null);
  const sample = live.value;
  if (sample === null) return <LoadStatus of={live} />;
  const others = sample.header_names.map((name) => `header:${name}`).filter((each) => each !== by);
  return (
    <>
      <p role="status">{texts.size(count(sample.sampled), count(sample.messages_ready), count(sample.key_count))}</p>
      {sample.keys.length > 0 && (
        <table class="stacking">
          <thead>
            <tr>
              <th>{t.value.keys.key}</th>
              {[texts.share, texts.estimate].map((name) => <th key={name} class="n">{name}</th>)}
            </tr>
          </thead>
          <tbody>
            {sample.keys.map((each, index) => (
              <tr key={index}>
                <th scope="row" class="named"><KeyName name={each.key} /></th>
                <td class="n" data-label={texts.share}>{percent(each.share, 1)}</td>
                <td class="n" data-label={texts.estimate}>{count(each.messages_estimated)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {others.length > 0 && (
        <p class="row sample-choices">
          {texts.others}
          {others.map((each) => <button key={each} type="button" onClick={() => setQuery({ sample: each })}><bdi>{each}</bdi></button>)}
        </p>
      )}
    </>
  );
}
