/** The latest responses of the event stream, which `subscriptions.ts` stores and `request` serves. */
export interface WatchResponse {
  status: number;
  body: unknown;
  etag: string | undefined;
}

export const responses = new Map<string, WatchResponse>();

/** By a load's signal: the URLs that it requested, and whether it accepts cached responses. */
export const loads = new WeakMap<AbortSignal, { urls: Set<string>; useCache: boolean }>();

/** A signal that identifies one load, so that its URLs can be recorded. */
export function trackedSignal(aborted: AbortSignal, useCache: boolean): AbortSignal {
  const signal = AbortSignal.any([aborted]);
  loads.set(signal, { urls: new Set(), useCache });
  return signal;
}

/** Record a URL for the load, and return the stream's response to it if the load accepts one. */
export function cachedResponse(url: string, signal: AbortSignal | undefined): WatchResponse | undefined {
  const load = signal && loads.get(signal);
  load?.urls.add(url);
  return load?.useCache ? responses.get(url) : undefined;
}
