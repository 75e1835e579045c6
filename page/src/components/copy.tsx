/** A button that copies text to the clipboard. */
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
  // The clipboard API exists only in secure contexts: HTTPS and localhost.
  if (navigator.clipboard !== undefined) return navigator.clipboard.writeText(text);
  const area = document.createElement("textarea");
  area.value = text;
  document.body.append(area);
  area.select();
  document.execCommand("copy");
  area.remove();
}
