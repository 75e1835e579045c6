/** A sentence as a node writes it, with its commands as code, and the nodes that it names as links. */
import { COMMAND } from "../i18n/error-message";
import { nodeNames, splitAtNames } from "../state/node-names";
import { NodeLink } from "./node-link";

/** `hasLinks`: false inside a control, such as a `summary`. */
export function NodeText({ text, hasLinks = true }: { text: string; hasLinks?: boolean }) {
  const linked = (words: string) =>
    splitAtNames(words, hasLinks ? nodeNames.value : []).map((part, index) => (index % 2 === 1 ? <NodeLink key={index} name={part} /> : part));
  return <>{text.split(COMMAND).map((part, index) => (index % 2 === 1 ? <code key={index} class="command">{part}</code> : linked(part)))}</>;
}
