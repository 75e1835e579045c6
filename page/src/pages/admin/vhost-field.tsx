/** A drop-down of vhosts. */
import { useEffect, useId } from "preact/hooks";
import { loadVhostNames } from "../../api/vhosts";
import { useLive } from "../../hooks/live";
import { t } from "../../i18n";
import { useAccess } from "../../hooks/access";
import { isAdministrator } from "../../state/session";

export function VhostField({ value, onChange }: { value: string; onChange: (vhost: string) => void }) {
  const id = useId();
  const own = useAccess().vhosts();
  // The monitoring tag lists all vhosts, but gives no access to them.
  const names = useLive(loadVhostNames, "", null).value?.filter((name) => isAdministrator() || own.includes(name)) ?? [value];
  const [first] = names;
  useEffect(() => {
    if (first !== undefined && !names.includes(value)) onChange(first);
  }, [names, value]);
  return (
    <div class="field">
      <label for={id}>{t.value.admin.permissions.vhost}</label>
      <select id={id} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
        {names.map((name) => <option key={name} value={name}>{name}</option>)}
      </select>
    </div>
  );
}
