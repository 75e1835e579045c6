/** Exports all rows that match the search, not only the visible page. */
import { FORMATS, type Format } from "../api/lists";
import { t } from "../i18n";
import { Download } from "./download";

export function Export({ name, load }: { name: string; load: (format: Format) => Promise<Blob> }) {
  return (
    <span class="export">
      {FORMATS.map((format) => (
        <Download key={format} name={`${name}.${format}`} label={t.value.export(format.toUpperCase())} load={() => load(format)} />
      ))}
    </span>
  );
}
