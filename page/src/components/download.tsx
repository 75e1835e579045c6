/** A button that loads a file and saves it. */
import { useState } from "preact/hooks";
import { t } from "../i18n";
import { errorMessage } from "../i18n/error-message";

interface Props {
  /** The file name. */
  name: string;
  label?: string;
  /** It is what its card is for, and so looks like any other button. */
  isProminent?: boolean;
  load: () => Promise<Blob>;
}

export function Download({ name, label, isProminent = false, load }: Props) {
  const [error, setError] = useState("");
  async function save() {
    try {
      const url = URL.createObjectURL(await load());
      const link = document.createElement("a");
      link.href = url;
      link.download = name;
      link.click();
      URL.revokeObjectURL(url);
      setError("");
    } catch (failure) {
      setError(errorMessage(failure as Error));
    }
  }
  return (
    <>
      <button type="button" class={isProminent ? "" : "quiet copy"} onClick={save}>{label ?? t.value.download}</button>
      <span role="alert" class="error">{error}</span>
    </>
  );
}
