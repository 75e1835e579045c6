/** Purges or deletes queues, one or many: the question that names them and their messages, the action, and its outcome. */
import { autoDeletedWith } from "../../api/auto-delete";
import { DELETION, PURGE, type Preview, type QueueId } from "../../api/queue-removal";
import type { Queue } from "../../api/queues";
import { withAutoDeleted } from "../../components/bindings/confirm-unbinding";
import { confirmCurrent } from "../../components/confirm-current";
import type { Question } from "../../components/confirm-dialog";
import { NamedList } from "../../components/named-list";
import type { Access } from "../../hooks/access";
import { applyToAll } from "../../hooks/selection";
import { t } from "../../i18n";
import { count, quoted } from "../../i18n/format";
import { showOutcome } from "../../state/outcome";

const REMOVALS = { purge: PURGE, delete: DELETION };
export type RemovalKind = keyof typeof REMOVALS;

/** What would go. `exchanges` are auto-delete ones that would lose their last binding. */
interface Losses {
  queues: Preview[];
  exchanges: string[];
}

/** An exclusive queue is locked for everybody but its own connection. */
export function allowedRemovals(access: Access, queue: Queue): RemovalKind[] {
  if (queue.exclusive) return [];
  const mayDelete = access.may("configure", queue);
  const mayPurge = queue.features.includes("stream") ? mayDelete : access.may("read", queue);
  return (["purge", "delete"] as const).filter((kind) => (kind === "purge" ? mayPurge : mayDelete));
}

/** Resolves to the number of queues for which it was done, or to null if the user has declined. */
export async function removeQueues(kind: RemovalKind, queues: readonly QueueId[]): Promise<number | null> {
  const answer = await confirmCurrent({
    load: () => lossesOf(kind, queues),
    questionFor: (losses) => questionFor(kind, losses),
    takesMore: (now, before) => takesMore(kind, now, before),
  });
  if (answer === null) return null;
  const { named, coversLater } = answer;
  const { results, failures } = await applyToAll(named.queues, quoted, (queue) => REMOVALS[kind].perform(queue, coversLater));
  showOutcome(t.value.danger[kind].done(count(results.length), count(named.queues.length), count(sum(results))), failures);
  return results.length;
}

async function lossesOf(kind: RemovalKind, ids: readonly QueueId[]): Promise<Losses> {
  const queues = (await Promise.all(ids.map(REMOVALS[kind].preview))).filter((queue) => queue !== null);
  if (queues.length === 0) throw new Error(t.value.notFound);
  if (kind === "purge") return { queues, exchanges: [] };
  const exchanges: string[] = [];
  for (const vhost of new Set(queues.map((queue) => queue.vhost))) {
    const endpoints = queues.filter((queue) => queue.vhost === vhost).map(({ name }) => ({ kind: "queue", name } as const));
    exchanges.push(...(await autoDeletedWith(vhost, endpoints)).map((name) => quoted({ vhost, name })));
  }
  return { queues, exchanges };
}

function questionFor(kind: RemovalKind, { queues, exchanges }: Losses): Question {
  const { danger, select } = t.value;
  const numbers = queues.map(({ messages }) => messages);
  const lost = count(numbers.every((number) => number !== undefined) ? sum(numbers) : undefined);
  const only = queues.length === 1 ? queues[0] : undefined;
  const question = {
    text: only ? danger[kind].question(quoted(only), lost) : select[kind](count(queues.length), lost),
    action: danger[kind].name,
    details: !only && <NamedList lines={queues.map((queue) => select.queue(quoted(queue), count(queue.messages)))} />,
  };
  return withAutoDeleted(question, exchanges);
}

/** The node itself keeps a purge to its bound, and refuses to delete a queue that has been declared anew. */
function takesMore(kind: RemovalKind, now: Losses, named: Losses): boolean {
  const hasGrown = named.queues.some((before) => {
    const queue = now.queues.find(({ vhost, name }) => vhost === before.vhost && name === before.name);
    const isGuardedByNode = kind === "purge" ? before.token !== undefined : before.token !== queue?.token;
    return !isGuardedByNode && (queue?.messages ?? 0) > (before.messages ?? 0);
  });
  return hasGrown || now.exchanges.some((name) => !named.exchanges.includes(name));
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
