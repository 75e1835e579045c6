/** Where the list of a stream's messages, or of retained ones, begins. */
import { PAGE_COUNT } from "../../api/messages";
import type { Stream } from "../../api/queues";
import { TimeField } from "../../components/time-field";
import { t } from "../../i18n";
import { route, setQuery } from "../../state/router";

export function StartFields({ stream }: { stream: Stream | undefined }) {
  const texts = t.value.streams.start;
  const { offset = "", since_ms: since } = route.value.query;
  const beginAt = (first: string) => setQuery({ offset: first, since_ms: "" });
  return (
    <div class="row start">
      {stream && <label>{texts.offset} <input type="number" min={0} value={offset} onInput={(event) => beginAt(event.currentTarget.value)} /></label>}
      <TimeField
        label={texts.time}
        value={since === undefined ? undefined : Number(since)}
        onChange={(atMs) => setQuery({ offset: "", since_ms: String(atMs ?? "") })}
      />
      {stream && <button type="button" onClick={() => beginAt("")}>{texts.oldest}</button>}
      {stream && <button type="button" onClick={() => beginAt(String(Math.max(stream.next_offset - PAGE_COUNT, 0)))}>{texts.newest}</button>}
    </div>
  );
}
