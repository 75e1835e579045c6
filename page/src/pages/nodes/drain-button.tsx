/** Drains a member after a confirmation, or cancels its drain. */
import { drain, undrain, type Member } from "../../api/cluster";
import { ConfirmButton } from "../../components/confirm-button";
import { useAction } from "../../hooks/action";
import { t } from "../../i18n";

export function DrainButton({ member: { name, state, move }, servesPage }: { member: Member; servesPage: boolean }) {
  const texts = t.value.members;
  const { error, run } = useAction();
  if (state !== "leaving") {
    const question = texts.drainQuestion(name) + (servesPage ? ` ${texts.servesPage}` : "");
    return <ConfirmButton action={texts.drain} label={texts.drainOf(name)} question={question} onConfirm={() => drain(name)} isPlain />;
  }
  // Only its return ends the replacement of a dead node.
  if (move?.kind !== "drain") return null;
  return (
    <>
      <button type="button" aria-label={texts.cancelOf(name)} onClick={() => run(() => undrain(name))}>{texts.cancel}</button>
      <span role="alert" class="error">{error}</span>
    </>
  );
}
