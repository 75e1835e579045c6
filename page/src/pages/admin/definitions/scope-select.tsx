/** The choice between the whole cluster and one virtual host. */
import { loadVhostNames } from "../../../api/vhosts";
import { useLive } from "../../../hooks/live";
import { t } from "../../../i18n";

interface Props {
  label: string;
  /** Empty: the whole cluster. */
  value: string;
  onChange: (vhost: string) => void;
}

export function ScopeSelect({ label, value, onChange }: Props) {
  const vhosts = useLive(loadVhostNames, "", null).value ?? [];
  return (
    <label>
      {label}{" "}
      <select value={value} onChange={(event) => onChange(event.currentTarget.value)}>
        <option value="">{t.value.admin.definitions.all}</option>
        {vhosts.map((vhost) => <option key={vhost} value={vhost}>{vhost}</option>)}
      </select>
    </label>
  );
}
