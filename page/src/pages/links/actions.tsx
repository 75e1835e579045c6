/** Pauses, resumes, restarts or deletes a link. For federation that concerns the whole upstream, and the question says so. */
import { deleteLink, loadLinkDeletion, pauseLink, restartLink, type Link } from "../../api/links";
import { ActionButton } from "../../components/action-button";
import { ConfirmButton } from "../../components/confirm-button";
import { confirmCurrent } from "../../components/confirm-current";
import { t } from "../../i18n";
import { useAccess } from "../../hooks/access";
import { isAdministrator, isPolicymaker } from "../../state/session";
import { backlogOf, describeLoss } from "./backlog";

export function LinkActions({ link, onChange }: { link: Link; onChange: () => void }) {
  const texts = t.value.links;
  const hasVhost = useAccess().vhosts().includes(link.vhost);
  if (!isAdministrator() && !(isPolicymaker() && hasVhost)) return null;
  const subject = (link.component === "federation-upstream" ? texts.wholeUpstream : texts.oneLink)(link.parameter, link.vhost);
  const named = (action: keyof typeof texts.actions) => ({ action: texts.actions[action], label: `${texts.actions[action]}: ${link.name}` });
  const asking = (action: "pause" | "resume" | "restart", change: () => Promise<void>) => ({
    ...named(action),
    isPlain: true,
    question: texts.questions[action](subject),
    onConfirm: () => change().then(onChange),
  });

  async function remove() {
    const answer = await confirmCurrent({
      load: () => loadLinkDeletion(link),
      questionFor: ({ links }) => ({ text: `${texts.questions.delete(subject)} ${describeLoss(links)}`, action: texts.actions.delete }),
      takesMore: (now, before) => backlogOf(now.links).waiting > backlogOf(before.links).waiting,
    });
    return answer !== null && deleteLink(link, answer.named.etag).then(onChange);
  }

  const isPaused = link.state === "paused";
  return (
    <div class="row">
      {isPaused && <ConfirmButton name="resume-link" {...asking("resume", () => pauseLink(link, false))} />}
      {!isPaused && <ConfirmButton name="pause-link" {...asking("pause", () => pauseLink(link, true))} />}
      {!isPaused && <ConfirmButton name="restart-link" {...asking("restart", () => restartLink(link))} />}
      <ActionButton name="delete-link" {...named("delete")} class="danger" onAct={remove} />
    </div>
  );
}
