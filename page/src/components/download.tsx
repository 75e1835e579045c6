/** Saves something as a file. */
import { useState } from "preact/hooks";
import { t } from "../i18n";
import { reasonOf } from "../i18n/error-message";

interface Props {
  /** Of the file. */
  name: string;
  label?: string;
  load: () => Promise<Blob>;
}

export function Download({ name, label, load }: Props) {
  const [error, setError] = useState("");
  async function save() {
    try {
      const address = URL.createObjectURL(await load());
      const link = document.createElement("a");
      link.href = address;
      link.download = name;
      link.click();
      URL.revokeObjectURL(address);
      setError("");
    } catch (refused) {
      setError(reasonOf(refused as Error));
    }
  }
  return (
    <>
      <button type="button" class="quiet copy" onClick={save}>{label ?? t.value.download}</button>
      <span role="alert" class="error">{error}</span>
    </>
  );
}
