/** What is being published to an exchange or a topic, newest first. Give it a new `key` for another `poll`. */
import { useState } from "preact/hooks";
import { ApiError } from "../../api/client";
import type { PollTap } from "../../api/tap";
import { t } from "../../i18n";
import { errorMessage } from "../../i18n/error-message";
import { count } from "../../i18n/format";
import type { Values } from "../../hooks/form";
import { route, setQuery } from "../../state/router";
import { Form } from "../form";
import { NodeText } from "../node-text";
import { Submit } from "../submit";
import { LiveMessage } from "./message";
import { useFeed } from "./use-feed";

const EVERYTHING = "#";

export function LiveView({ kind, poll }: { kind: "exchange" | "topic"; poll: PollTap }) {
  const texts = t.value.live;
  const pattern = route.value.query.filter ?? EVERYTHING;
  const [isPaused, setPaused] = useState(false);
  const { feed, error, clear } = useFeed(poll, pattern, isPaused);
  const isWatching = feed.hasBegun && !isPaused && error === null;

  async function apply({ filter = "" }: Values) {
    setQuery({ filter: filter === EVERYTHING ? "" : filter });
    setPaused(false);
  }

  function describe(failure: Error): string {
    const status = failure instanceof ApiError ? failure.status : null;
    if (status === 401) return texts.forbidden;
    return status === 404 && kind === "exchange" ? texts.missing : errorMessage(failure);
  }

  return (
    <section class="card live" aria-label={texts.tab}>
      <div class="row">
        <Form name="live-filter" onSubmit={apply}>
          <label>{texts[kind].filter} <input key={pattern} name="filter" defaultValue={pattern} autocomplete="off" autocapitalize="off" spellcheck={false} /></label>
          <Submit action={texts.apply} />
        </Form>
        <button type="button" onClick={() => setPaused(!isPaused)}>{isPaused ? texts.resume : texts.pause}</button>
        <button type="button" onClick={clear}>{texts.clear}</button>
        <span class="state">
          <span role="status" class={isWatching ? "up" : ""}>{isWatching ? texts.watching : isPaused && texts.paused}</span>
          {feed.hasBegun && <span class="hint"> {texts.seen(count(feed.seen))}</span>}
        </span>
      </div>
      <p class="hint">{texts[kind].about}</p>
      {error !== null && <p class="stale" role="alert">{describe(error)}</p>}
      {isWatching && feed.unreachable.length > 0 && <p class="standing-warning" role="status"><NodeText text={texts.unreachable(feed.unreachable.join(", "))} /></p>}
      {isWatching && feed.entries.length === 0 && <p class="waiting">{texts.waiting}</p>}
      <ul class="plain messages">
        {feed.entries.map((entry) => ("message" in entry
          ? <LiveMessage key={entry.key} message={entry.message} onOpen={() => setPaused(true)} />
          : <li key={entry.key} class="gap">{"skipped" in entry ? texts.skipped(count(entry.skipped)) : texts.gap(entry.gapAt.join(", "))}</li>
        ))}
      </ul>
    </section>
  );
}
