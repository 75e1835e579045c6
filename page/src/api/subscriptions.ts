/**
 * Multiplexes all live data of the page over one stream of server-sent events, instead of polling.
 *
 * Loaders are unaware of it: `request` records the URLs that they get, and serves them from the response cache afterwards.
 */
import { loads, responses } from "./response-cache";
import { SilentStream, watch } from "./watch";

interface Subscriber {
  urls: ReadonlySet<string>;
  onRound: () => void;
  /** `isUrgent`: the data is old already, because the stream has stalled or the tab was hidden. */
  onDisconnect: (isUrgent: boolean) => void;
}

/** Lets other components subscribe before the stream is reopened. */
const DEBOUNCE_MS = 100;

const subscribers = new Set<Subscriber>();
let stream: AbortController | null = null;
let timer: ReturnType<typeof setTimeout> | undefined;

/** Watch the URLs that a load requested. Returns the function that unsubscribes. */
export function subscribe(signal: AbortSignal, onRound: () => void, onDisconnect: Subscriber["onDisconnect"]): () => void {
  const subscriber = { urls: loads.get(signal)?.urls ?? new Set<string>(), onRound, onDisconnect };
  const isNew = ![...subscriber.urls].every((url) => watchedUrls().includes(url));
  subscribers.add(subscriber);
  if (isNew || stream === null) {
    // The stream may have polled before this load, or for another user: it must not deliver another round.
    closeStream();
    scheduleRestart();
  }
  return () => subscribers.delete(subscriber);
}

function watchedUrls(): string[] {
  return [...new Set([...subscribers].flatMap((each) => [...each.urls]))];
}

function closeStream(): void {
  stream?.abort();
  stream = null;
}

function scheduleRestart(): void {
  clearTimeout(timer);
  timer = setTimeout(openStream, DEBOUNCE_MS);
}

async function openStream(): Promise<void> {
  stream?.abort();
  const current = (stream = new AbortController());
  responses.clear();
  const urls = watchedUrls();
  if (urls.length === 0 || document.hidden) {
    stream = null;
    return;
  }
  try {
    await watch(urls, current.signal, (url, response) => responses.set(url, response), () => {
      for (const { onRound } of [...subscribers]) onRound();
    });
    if (stream === current) scheduleRestart();
  } catch (error) {
    if (stream !== current) return;
    stream = null;
    fallBackToPolling(error instanceof SilentStream);
  }
}

/** Each subscriber polls, and subscribes again after its first response. */
function fallBackToPolling(isUrgent: boolean): void {
  const dropped = [...subscribers];
  subscribers.clear();
  for (const { onDisconnect } of dropped) onDisconnect(isUrgent);
}

// A hidden tab costs the node nothing. It refreshes as soon as it is visible again.
document.addEventListener("visibilitychange", () => {
  closeStream();
  if (!document.hidden) fallBackToPolling(true);
});
