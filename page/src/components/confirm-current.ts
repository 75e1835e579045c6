/** A confirmation of something that may change while its dialog is open. */
import { t } from "../i18n";
import { confirm, type Question } from "./confirm-dialog";

interface Subject<T> {
  load: () => Promise<T>;
  questionFor: (found: T) => Question;
  /** Whether the action would now take something that the question has not named. */
  takesMore: (now: T, named: T) => boolean;
}

interface Confirmed<T> {
  /** What the first question has named. */
  named: T;
  /** The user has also agreed to the second one. */
  coversLater: boolean;
}

/**
 * Resolves to null if the user has declined.
 *
 * If the action would take more after the answer, it asks again. The second question also covers what is yet to come,
 * or nothing that changes all the time could ever be deleted.
 */
export async function confirmCurrent<T>({ load, questionFor, takesMore }: Subject<T>): Promise<Confirmed<T> | null> {
  const named = await load();
  if (!await confirm(questionFor(named))) return null;
  const now = await load();
  if (!takesMore(now, named)) return { named, coversLater: false };
  const question = questionFor(now);
  return await confirm({ ...question, text: t.value.forms.askAgain(question.text) }) ? { named, coversLater: true } : null;
}
