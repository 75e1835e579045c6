/** The question before a change that leaves no administrator. The node's dry run decides whether it does. */
import type { Effects } from "../../api/effects";
import { confirm } from "../../components/confirm-dialog";
import { Warnings } from "../../components/warnings";
import { t } from "../../i18n";

/** Resolves to whether the change may be made. `action` is the text of the confirming button. */
export async function confirmLockOut({ warnings = [] }: Effects, action: string): Promise<boolean> {
  const lockOuts = warnings.filter(({ effect }) => effect === "locks_out");
  return lockOuts.length === 0 || confirm({ text: t.value.admin.users.lockOut, action, details: <Warnings of={lockOuts} /> });
}
