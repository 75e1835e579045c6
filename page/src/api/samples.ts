/** The samples that the nodes keep of a queue, an exchange or the virtual hosts of a user, as the beginning of a chart. */
import type { History, Row } from "../state/history";
import { rangeS } from "../state/range";
import { request } from "./client";

/** Up to which age the nodes keep samples, and how far apart, in seconds. */
const TIERS = [[600, 5], [3600, 60], [28_800, 600], [86_400, 1800]] as const;

const COUNTERS: readonly string[] = ["publish", "deliver_get", "ack"];

/** Newest first. */
type Details = Readonly<Record<string, { samples?: { sample: number; timestamp: number }[] } | undefined>>;
export type Sampled = Details & { message_stats?: Details; queue_totals?: Details; type?: string };

/** Those that the range of the charts needs. */
export function tiersInRange() {
  return TIERS.filter((_, index) => (TIERS[index - 1]?.[0] ?? 0) < rangeS.value);
}

/** Begin the history anew with the samples of the resource at `path`, unless it has them and has kept up. */
export async function seed(history: History, path: readonly string[], counters = COUNTERS): Promise<void> {
  const tiers = tiersInRange();
  if (!history.isOld() && history.tiers >= tiers.length) return;
  // Without a signal, so that they are loaded once and not watched.
  const answers = await Promise.all(tiers.map(([age, step]) => request<Sampled>(path, {
    query: { lengths_age: age + step, lengths_incr: step, msg_rates_age: age + step, msg_rates_incr: step },
  })));
  history.begin(answers.map((each) => rowsOf(each, counters)).reduce((finer, rows) => [...rows.filter(([at]) => (at ?? 0) < (finer[0]?.[0] ?? Infinity)), ...finer]));
  history.tiers = tiers.length;
}

/** Oldest first: the time, the rate of each counter since the sample before, and the lengths if it has any. */
export function rowsOf(sampled: Sampled, names = COUNTERS): Row[] {
  const byTime = (details: Details | undefined, name: string) =>
    new Map(details?.[`${name}_details`]?.samples?.map(({ timestamp, sample }) => [timestamp / 1000, sample]));
  const counters = names.map((name) => byTime(sampled.message_stats, name));
  const [ready, unacked] = ["messages_ready", "messages_unacknowledged"].map((name) => byTime(sampled.queue_totals ?? sampled, name));
  // The lengths of a queue have one more sample, which lies ahead.
  const times = [...new Set(counters.flatMap((each) => [...each.keys()]))].reverse();
  return times.slice(1).map((at, index) => {
    const before = times[index] ?? 0;
    // A counter falls when a node restarts.
    const rates = counters.map((each) => Math.max((each.get(at) ?? 0) - (each.get(before) ?? 0), 0) / (at - before));
    // The last line of a stream is its lag, of which there are no samples.
    return [at, ...rates, ready?.get(at) ?? null, sampled.type === "stream" ? null : unacked?.get(at) ?? null];
  });
}
