/** Reads the server-sent events in which the node pushes the responses to several GET requests as they change. */
import { fetchResponse } from "./client";
import { parseJson } from "./json";
import type { WatchResponse } from "./response-cache";

/** The node sends an event every few seconds. A longer silence means that a proxy buffers the stream. */
const IDLE_TIMEOUT_MS = 12_000;

/** Deliver responses until the stream ends. Throws if it breaks. */
export async function watch(
  urls: readonly string[], signal: AbortSignal, onResponse: (url: string, response: WatchResponse) => void, onRound: () => void,
): Promise<void> {
  const timeout = new AbortController();
  const query = { ask: JSON.stringify(urls.map((url) => url.replace(/^api\//, ""))) };
  const response = await fetchResponse(["watch"], { query, signal: AbortSignal.any([signal, timeout.signal]) });
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const timer = setTimeout(() => timeout.abort(new Error("the node is silent")), IDLE_TIMEOUT_MS);
    const { value, done } = await reader.read().finally(() => clearTimeout(timer));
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
