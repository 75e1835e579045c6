/** An error as a sentence for the user. Common ones are translated; the rest keep the node's English. */
import { t } from ".";
import { ApiError } from "../api/client";

/** A command in a text of the node. Other backticks may be part of a name. */
export const COMMAND = /`(warren [^`]+)`/g;

export function errorMessage(error: Error): string {
  const status = error instanceof ApiError ? error.status : null;
  if (error instanceof ApiError && (error.kind === "exists" || error.kind === "conflict")) return t.value.forms[error.kind];
  if (error instanceof ApiError && (error.kind === "timeout" || error.kind === "uncertain")) return t.value.noAnswer[error.kind];
  // A 401 that names a field refuses what nobody may do, such as a reserved name.
  const isForbidden = error instanceof ApiError && status === 401 && Object.keys(error.fields).length === 0;
  return status === 0 ? t.value.login.unreachable : isForbidden ? t.value.forbidden : error.message.replace(COMMAND, "“$1”");
}
