/** The names of the cluster's nodes, by which a sentence gets links to their views. */
import { signal } from "@preact/signals";

/** Empty for a user who may not see the nodes. */
export const nodeNames = signal<readonly string[]>([]);

export function recordNodeNames(names: readonly string[]): void {
  if (names.join() !== nodeNames.peek().join()) nodeNames.value = names;
}

/** The parts of a text, of which every second is one of the names. A longer word, an address or a name in quotes is none. */
export function splitAtNames(text: string, names: readonly string[]): string[] {
  if (names.length === 0) return [text];
  const any = names.map((name) => name.replace(/\W/g, "\\$&")).join("|");
  return text.split(new RegExp(`(?<=^|[\\s(])(${any})(?![\\w'"@-]|[.:]\\w)`));
}
