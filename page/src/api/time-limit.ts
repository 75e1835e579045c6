/**
 * The time limit of a request.
 *
 * An import or a large download may rightly take long, so a request may wait as long as the node shows that it lives.
 */

/** A request that waits checks this often whether the node lives, and the node has this long to show it. */
const CHECK_MS = 10_000;

/** Whether the node answers before the signal aborts. */
export type LifeCheck = (signal: AbortSignal) => Promise<boolean>;

/**
 * Run `work`, whose signal aborts with a TimeoutError once the node is silent, or after `totalMs`.
 *
 * Behind a load balancer another node may answer the check, and then only `totalMs` ends the wait.
 */
export async function withTimeLimit<T>(totalMs: number, isAlive: LifeCheck, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const limit = new AbortController();
  const expire = () => limit.abort(new DOMException("no answer in time", "TimeoutError"));
  const totalTimer = setTimeout(expire, totalMs);
  let checkTimer = setTimeout(check, CHECK_MS);
  let isOver = false;

  async function check() {
    checkTimer = setTimeout(expire, CHECK_MS);
    if (!(await isAlive(limit.signal)) || isOver) return;
    clearTimeout(checkTimer);
    checkTimer = setTimeout(check, CHECK_MS);
  }

  try {
    return await work(limit.signal);
  } finally {
    isOver = true;
    clearTimeout(totalTimer);
    clearTimeout(checkTimer);
  }
}
