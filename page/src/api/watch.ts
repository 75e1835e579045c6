/** Reads the server-sent events in which the node pushes the responses to several GET requests as they change. */
import { fetchResponse } from "./client";
import { parseJson } from "./json";
import type { WatchResponse } from "./response-cache";

/** The node sends something every three seconds. A longer silence means that it hangs, or that a proxy buffers the stream. */
const IDLE_TIMEOUT_MS = 6000;

export class SilentStream extends Error {}

/** Deliver responses until the stream ends. Throws if it breaks, and SilentStream if it stalls. */
export async function watch(
  urls: readonly string[], signal: AbortSignal, onResponse: (url: string, response: WatchResponse) => void, onRound: () => void,
): Promise<void> {
  const timeout = new AbortController();
  function inTime<T>(step: Promise<T>): Promise<T> {
    const timer = setTimeout(() => timeout.abort(new SilentStream()), IDLE_TIMEOUT_MS);
    return step.finally(() => clearTimeout(timer));
  }
  const query = { ask: JSON.stringify(urls.map((url) => url.replace(/^api\//, ""))) };
  const response = await inTime(fetchResponse(["watch"], { query, signal: AbortSignal.any([signal, timeout.signal]) }, null));
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await inTime(reader.read()).catch((error) => Promise.reject(timeout.signal.reason ?? error));
    if (done) return;
    const events = (rest + value).split("\n\n");
    rest = events.pop() ?? "";
    for (const event of events) {
      const [, name, data = ""] = /^event: (\w+)\ndata: ?(.*)$/.exec(event) ?? [];
      if (name === "round") onRound();
      if (name === "answer") {
        const [number, status, body, etag] = parseJson(data) as [number, number, unknown, string?];
        onResponse(urls[number] ?? "", { status, body, etag });
      }
    }
  }
}
