/** Drains a member after a confirmation, or cancels its drain. */
import { drain, undrain, type Member } from "../../api/cluster";
import { ActionButton } from "../../components/action-button";
import { ConfirmButton } from "../../components/confirm-button";
import { t } from "../../i18n";

export function DrainButton({ member: { name, state, move }, servesPage }: { member: Member; servesPage: boolean }) {
  const texts = t.value.members;
  if (state !== "leaving") {
    const question = texts.drainQuestion(name) + (servesPage ? ` ${texts.servesPage}` : "");
    return <ConfirmButton name="drain" action={texts.drain} label={texts.drainOf(name)} question={question} onConfirm={() => drain(name)} isPlain />;
  }
  // Only its return ends the replacement of a dead node.
  if (move?.kind !== "drain") return null;
  return <ActionButton name="cancel-drain" action={texts.cancel} label={texts.cancelOf(name)} onAct={() => undrain(name)} />;
}
