/** Deletes a vhost, after a question that names what goes with it. */
import { CONTENT_KINDS, deleteVhost, loadContents, messagesOf, type Contents, type Vhost } from "../../../api/vhosts";
import { ActionButton } from "../../../components/action-button";
import { confirm } from "../../../components/confirm-dialog";
import { NodeText } from "../../../components/node-text";
import { t } from "../../../i18n";
import { count } from "../../../i18n/format";
import { linkTo } from "../../../state/router";

const NAMES_MAX = 10;

export function VhostDeletion({ vhost: { name, protected_from_deletion: isProtected } }: { vhost: Vhost }) {
  const texts = t.value.admin.vhosts;

  async function remove(named: Contents, isAskedAgain = false): Promise<boolean> {
    const question = texts.question(name, count(named.names.queues.length), count(messagesOf(named.vhost)));
    const text = isAskedAgain ? `${texts.grown} ${question}` : question;
    if (!await confirm({ text, action: texts.delete, details: details(named) })) return false;
    const current = await loadContents(name);
    if (hasGrown(named, current)) return remove(current, true);
    await deleteVhost(named.vhost);
    location.hash = linkTo(["admin", "vhosts"]);
    return true;
  }

  if (isProtected) return <p class="card"><NodeText text={texts.protected} hasLinks={false} /></p>;
  return (
    <section class="card danger-zone row">
      <ActionButton name="delete-vhost" class="danger" action={texts.delete} onAct={async () => remove(await loadContents(name))} />
      <span class="hint">{texts.deleteAbout}</span>
    </section>
  );
}

function details({ names }: Contents) {
  const { vhosts: texts, effects } = t.value.admin;
  return (
    <ul class="contents">
      {CONTENT_KINDS.filter((kind) => names[kind].length > 0).map((kind) => (
        <li key={kind}>
          {texts.contents[kind]}: <strong>{names[kind].slice(0, NAMES_MAX).join(", ")}</strong>
          {names[kind].length > NAMES_MAX && ` ${effects.others(count(names[kind].length - NAMES_MAX))}`}
        </li>
      ))}
      <li>{texts.rest}</li>
    </ul>
  );
}

/** Of the messages, only the first ones count: a vhost that is in use could otherwise never be deleted. */
function hasGrown(named: Contents, current: Contents): boolean {
  const hasFirstMessages = messagesOf(named.vhost) === 0 && messagesOf(current.vhost) !== 0;
  return hasFirstMessages || CONTENT_KINDS.some((kind) => {
    const known = new Set(named.names[kind]);
    return current.names[kind].some((name) => !known.has(name));
  });
}
