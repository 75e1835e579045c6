/** Permissions as rows: those of a user, or those in a virtual host. */
import { clearPermission, type Permission } from "../../api/permissions";
import { ConfirmButton } from "../../components/confirm-button";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { withVisibleSpaces } from "../../i18n/format";
import { ACTIONS } from "../../api/own-permissions";

interface Props {
  permissions: readonly Permission[];
  /** The first column: the one in which the rows differ. */
  first: "user" | "vhost";
  onEdit?: (permission: Permission) => void;
  onRemoved: () => void;
}

export function PermissionsTable({ permissions, first, onEdit, onRemoved }: Props) {
  const { permissions: texts, change, remove } = t.value.admin;
  return (
    <div class="wide" tabIndex={0} role="group" aria-label={texts.title}>
      <table>
        <thead>
          <tr><th>{texts[first]}</th>{ACTIONS.map((action) => <th key={action}>{texts[action]}</th>)}<td /></tr>
        </thead>
        <tbody>
          {permissions.map((each) => (
            <tr key={each[first]}>
              <th scope="row"><a href={linkTo(["admin", `${first}s`, each[first]])}>{each[first]}</a></th>
              {ACTIONS.map((action) => <td key={action}><code>{withVisibleSpaces(each[action])}</code></td>)}
              <td class="buttons">
                {onEdit !== undefined && (
                  <button type="button" aria-label={`${change}: ${each[first]}`} onClick={() => onEdit(each)}>{change}</button>
                )}
                <ConfirmButton
                  name="revoke-permissions"
                  isPlain
                  action={remove}
                  label={`${remove}: ${each[first]}`}
                  question={texts.question(each.user, each.vhost)}
                  onConfirm={async () => { await clearPermission(each); onRemoved(); }}
                />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
