/** A drop-down that leads to the same view of another virtual host. A user with only one gets none. */
import { useAccess } from "../hooks/access";
import { t } from "../i18n";

export function VhostChoice({ vhost, linkOf }: { vhost: string; linkOf: (vhost: string) => string }) {
  const vhosts = [...new Set([...useAccess().vhosts(), vhost])];
  if (vhosts.length === 1) return null;
  return (
    <label>
      {t.value.connection.vhost}{" "}
      <select value={vhost} onChange={(event) => { location.hash = linkOf(event.currentTarget.value); }}>
        {vhosts.map((each) => <option key={each} value={each}>{each}</option>)}
      </select>
    </label>
  );
}
