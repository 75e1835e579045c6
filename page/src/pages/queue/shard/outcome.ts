/** How the move of a queue has ended, as a sentence. It goes by where the queue is, and not by what was asked for. */
import type { QueueMove, Whereabouts } from "../../../api/cluster";
import type { Texts } from "../../../i18n/en";
import type { Outcome } from "../../node/outcomes";

/**
 * null: it has not ended, or there was none.
 *
 * @param seen the move that was last seen running.
 * @param origin the shard in which the user has asked for a move.
 */
export function moveOutcome({ shard, move, given_up: givenUp }: Whereabouts, seen: QueueMove | null, origin: number | null, texts: Texts["queueShard"]): Outcome | null {
  const from = seen?.from_shard ?? origin;
  if (move !== null || shard === null || from === null) return null;
  if (shard !== from) {
    return seen === null || shard === seen.to_shard ? { text: texts.arrived(from, shard), tone: "good" } : { text: texts.replaced(shard), tone: "" };
  }
  if (seen === null) return { text: texts.stayed(shard), tone: "" };
  return givenUp?.since_ms === seen.since_ms ? { text: texts.givenUp(shard, givenUp.cause), tone: "error" } : { text: texts.cancelled(shard), tone: "" };
}
