/** The name of a queue as a link, with its virtual host unless that is the default. */
import { withVisibleSpaces } from "../i18n/format";
import { linkTo } from "../state/router";

export function QueueLink({ vhost, name }: { vhost: string; name: string }) {
  return <><a href={linkTo(["queues", vhost, name])}>{withVisibleSpaces(name)}</a>{vhost !== "/" && <small class="hint"> {vhost}</small>}</>;
}
