/** Export and import of definitions. */
import { useState } from "preact/hooks";
import { exportDefinitions } from "../../../api/definitions";
import { Download } from "../../../components/download";
import { t } from "../../../i18n";
import { Import } from "./import";
import { ScopeSelect } from "./scope-select";

export function DefinitionsPage() {
  const { definitions: texts, sections } = t.value.admin;
  const [vhost, setVhost] = useState("");
  return (
    <>
      <h1>{sections.definitions}</h1>
      <section class="card" aria-labelledby="export">
        <h2 id="export">{texts.export}</h2>
        <p class="hint">{texts.exportAbout}</p>
        <div class="row">
          <ScopeSelect label={texts.of} value={vhost} onChange={setVhost} />
          <Download name={fileNameOf(vhost)} isProminent load={() => exportDefinitions(vhost)} />
        </div>
      </section>
      <Import />
    </>
  );
}

/** The file of a virtual host can only be imported into one, so its name tells it from that of a cluster. */
function fileNameOf(vhost: string): string {
  if (vhost === "") return "definitions-cluster.json";
  return `definitions-vhost-${vhost === "/" ? "default" : vhost}.json`;
}
