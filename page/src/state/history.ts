/** The samples behind the charts, which begin with those of the nodes. This tab adds to them. */
import { signal } from "@preact/signals";

/** A Unix time in seconds, then the values; null marks a gap. */
export type Row = readonly (number | null)[];

/** Three hours at one sample every three seconds. Beyond that, the older half is downsampled. */
const SAMPLES_MAX = 3600;
const HISTORIES_MAX = 50;
/** Without a sample for this long, the line has a gap: the browser slept, or the node was unreachable. */
const GAP_S = 60;

export class History {
  /** The first column has the times, as uPlot wants them. */
  readonly columns = signal<(number | null)[][]>([]);
  /** How many tiers of the nodes' samples it began with; see `api/samples.ts`. */
  tiers = 0;

  add(values: Row, atMs = Date.now()): void {
    const at = atMs / 1000;
    const last = this.columns.value[0]?.at(-1);
    const gap: Row[] = last != null && this.isOld(atMs) ? [[last + 1, ...values.map(() => null)]] : [];
    this.append([...gap, [at, ...values]]);
  }

  /** Replace all samples. Rows are ordered oldest first. */
  begin(rows: readonly Row[]): void {
    this.columns.value = [];
    this.append(rows);
  }

  /** Whether the newest value is old, or there is none. */
  isOld(nowMs = Date.now()): boolean {
    return nowMs / 1000 - (this.columns.value[0]?.at(-1) ?? 0) > GAP_S;
  }

  private append(rows: readonly Row[]): void {
    const old = this.columns.value;
    const width = rows[0]?.length ?? 0;
    const joined = Array.from({ length: width }, (_, i) => [...(old[i] ?? []), ...rows.map((row) => row[i] ?? null)]);
    this.columns.value = (joined[0]?.length ?? 0) > SAMPLES_MAX ? joined.map(downsample) : joined;
  }
}

function downsample<T>(column: readonly T[]): T[] {
  const half = column.length / 2;
  return column.filter((_, i) => i > half || i % 2 === 0);
}

const histories = new Map<string, History>();

/** The history of that name, from an LRU cache. */
export function historyFor(name: string): History {
  const history = histories.get(name) ?? new History();
  histories.delete(name);
  histories.set(name, history);
  const [oldest] = histories.keys();
  if (histories.size > HISTORIES_MAX && oldest !== undefined) histories.delete(oldest);
  return history;
}
