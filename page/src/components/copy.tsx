/** Copies a text, for example a name. */
import { useState } from "preact/hooks";
import { t } from "../i18n";

const SHOWN_MS = 1500;

export function Copy({ text }: { text: string }) {
  const [isDone, setDone] = useState(false);
  async function copy() {
    await write(text);
    setDone(true);
    setTimeout(() => setDone(false), SHOWN_MS);
  }
  return <button type="button" class="quiet copy" onClick={copy}>{isDone ? t.value.copied : t.value.copy}</button>;
}

async function write(text: string): Promise<void> {
  // Browsers have the clipboard only for pages with TLS and for those of the same machine.
  if (navigator.clipboard !== undefined) return navigator.clipboard.writeText(text);
  const area = document.createElement("textarea");
  area.value = text;
  document.body.append(area);
  area.select();
  document.execCommand("copy");
  area.remove();
}
