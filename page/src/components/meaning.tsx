/** What the node makes of a duration, a size or a rate, such as "= 10 months". */
import { loadMeaning } from "../api/units";
import { useLive } from "../hooks/live";

/** A longer text is no quantity, and might not fit a URL. */
const TEXT_CHARS_MAX = 200;

export function Meaning({ name, text }: { name: string; text: string }) {
  const key = `${name}=${text}`;
  const isAsked = text.trim() !== "" && text.length <= TEXT_CHARS_MAX;
  const { value } = useLive(async (signal) => ({ key, words: isAsked ? await loadMeaning(name, text, signal) : "" }), key, null);
  return value?.key === key && value.words !== "" ? <strong lang="en">= {value.words}</strong> : null;
}
