/** The name of a node or of one of its processes, as a link to the node's view if the user may see that. */
import { linkTo } from "../state/router";
import { isMonitor } from "../state/session";

export function NodeLink({ name }: { name: string }) {
  return isMonitor() ? <a class="node" href={linkTo(["nodes", name])}>{name}</a> : <>{name}</>;
}
