/** Confirms an action that takes bindings away. It names the auto-delete exchanges that would go with them. */
import { t } from "../../i18n";
import { confirmCurrent } from "../confirm-current";
import type { Question } from "../confirm-dialog";

export async function confirmUnbinding(question: Question, loadAutoDeleted: () => Promise<string[]>): Promise<boolean> {
  const answer = await confirmCurrent({
    load: loadAutoDeleted,
    questionFor: (exchanges) => withAutoDeleted(question, exchanges.map((name) => `“${name}”`)),
    takesMore: (now, named) => now.some((name) => !named.includes(name)),
  });
  return answer !== null;
}

export function withAutoDeleted(question: Question, quotedNames: readonly string[]): Question {
  return quotedNames.length === 0 ? question : { ...question, text: `${question.text} ${t.value.bindings.autoDeleted(quotedNames.join(", "))}` };
}
