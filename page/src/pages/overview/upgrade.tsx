/** An upgrade that is under way. A new cluster also waits for its nodes, but that is no upgrade to its operator. */
import type { Upgrade } from "../../api/overview";
import { NodeText } from "../../components/node-text";
import { t } from "../../i18n";

export function UpgradeNote({ of: { held_by: heldBy, not_held_by: notHeldBy, older, down, cures } }: { of: Upgrade }) {
  if (heldBy.length === 0 && older.length === 0) return null;
  const texts = t.value.upgrade;
  const sentences = [
    heldBy.length > 0 ? texts.held(heldBy.join(", ")) : texts.notHeld,
    notHeldBy.length > 0 && texts.notHeldBy(notHeldBy.join(", ")),
    older.length > 0 && texts.older(older.join(", ")),
    down.length > 0 && texts.down(down.join(", ")),
  ].filter((text) => text !== false);
  return (
    <div class="standing-warning" role="note">
      <strong>{texts.title}</strong> <NodeText text={sentences.join(" ")} />
      <details>
        <summary>{texts.cures}</summary>
        <ul>{cures.map((cure) => <li key={cure}>{cure}</li>)}</ul>
      </details>
    </div>
  );
}
