/** Chooses a file of definitions, and where to import it. */
import { useState } from "preact/hooks";
import { t } from "../../../i18n";
import { ImportPreview } from "./import-preview";
import { ScopeSelect } from "./scope-select";

export function Import() {
  const texts = t.value.admin.definitions;
  const [vhost, setVhost] = useState("");
  const [file, setFile] = useState<Promise<Blob> | null>(null);
  const [choices, setChoices] = useState(0);

  function choose(chosen: File | undefined) {
    // A copy, so that what is imported is what was previewed, whatever happens to the file on the disk.
    setFile(chosen?.arrayBuffer().then((bytes) => new Blob([bytes])) ?? null);
    setChoices(choices + 1);
  }

  /** Otherwise the browser reports no change if the same file is chosen again, after an edit. */
  function forget(input: HTMLInputElement) {
    input.value = "";
    choose(undefined);
  }

  return (
    <section class="card import" aria-labelledby="import">
      <h2 id="import">{texts.import}</h2>
      <p class="hint">{texts.importAbout}</p>
      <div class="row">
        <label>
          {texts.file}{" "}
          <input
            type="file"
            accept=".json,application/json"
            onClick={(event) => forget(event.currentTarget)}
            onChange={(event) => choose(event.currentTarget.files?.[0])}
          />
        </label>
        <ScopeSelect label={texts.into} value={vhost} onChange={setVhost} />
      </div>
      {file !== null && <ImportPreview key={`${choices} ${vhost}`} file={file} vhost={vhost} />}
    </section>
  );
}
