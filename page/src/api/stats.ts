/** Counters of messages. Beside each counter X there is X_details with its rate. */
type Counter = "publish" | "deliver_get" | "ack" | "drop_unroutable";

export type MessageStats = { [name in Counter]?: number } & { [name in `${Counter}_details`]?: { rate: number } };

/** Of the messages of the last minutes. */
export interface Latency {
  p50_ms: number;
  p90_ms: number;
  p99_ms: number;
  mean_ms: number;
}

/** null: there were no such messages. */
export interface Latencies {
  time_in_queue?: Latency | null;
  time_at_consumer?: Latency | null;
}

/** Messages a second. */
export function rate(stats: MessageStats | undefined, counter: Counter): number {
  return stats?.[`${counter}_details`]?.rate ?? 0;
}
