/** Keeps the route of the message in the URL up to date. */
import { traceRoute, type RouteTrace } from "../../api/bindings";
import { parseHeaders } from "../../components/publish/properties";
import { useLive } from "../../hooks/live";
import { route } from "../../state/router";

/** Never the answer to an earlier question: it is null until the new one has come. Another `round` asks again. */
export function useTrace(vhost: string, round: number, intervalMs: number): RouteTrace | Error | null {
  const { via, key = "", headers = "" } = route.value.query;
  const question = JSON.stringify([vhost, via, key, headers, round]);

  async function ask(signal: AbortSignal): Promise<RouteTrace | Error | null> {
    try {
      return via === undefined ? null : await traceRoute(vhost, via, key, parseHeaders(headers), signal);
    } catch (error) {
      return error as Error;
    }
  }

  const { value } = useLive(async (signal) => ({ question, answer: await ask(signal) }), question, intervalMs);
  return value?.question === question ? value.answer : null;
}
