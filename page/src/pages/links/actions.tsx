/** Pauses, resumes, restarts or deletes a link. For federation that concerns the whole upstream, and the question says so. */
import { deleteLink, pauseLink, restartLink, type Link } from "../../api/links";
import { ConfirmButton } from "../../components/confirm-button";
import { t } from "../../i18n";
import { useAccess } from "../../hooks/access";
import { isAdministrator, isPolicymaker } from "../../state/session";

export function LinkActions({ link, onChange }: { link: Link; onChange: () => void }) {
  const texts = t.value.links;
  const hasVhost = useAccess().vhosts().includes(link.vhost);
  if (!isAdministrator() && !(isPolicymaker() && hasVhost)) return null;
  const subject = (link.component === "federation-upstream" ? texts.wholeUpstream : texts.oneLink)(link.parameter);
  const button = (action: keyof typeof texts.actions, change: () => Promise<void>) => (
    <ConfirmButton
      key={action}
      isPlain={action !== "delete"}
      action={texts.actions[action]}
      label={`${texts.actions[action]}: ${link.name}`}
      question={texts.questions[action](subject)}
      onConfirm={() => change().then(onChange)}
    />
  );
  const isPaused = link.state === "paused";
  return (
    <div class="row">
      {button(isPaused ? "resume" : "pause", () => pauseLink(link, !isPaused))}
      {!isPaused && button("restart", () => restartLink(link))}
      {button("delete", () => deleteLink(link))}
    </div>
  );
}
