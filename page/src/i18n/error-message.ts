/** An error as a sentence for the user. Common ones are translated; the rest keep the node's English. */
import { t } from ".";
import { ApiError } from "../api/client";

/** A command in a text of the node. Other backticks may be part of a name. */
export const COMMAND = /`(warren [^`]+)`/g;

export function errorMessage(error: Error): string {
  const status = error instanceof ApiError ? error.status : null;
  if (error instanceof ApiError && (error.kind === "exists" || error.kind === "conflict")) return t.value.forms[error.kind];
  if (error instanceof ApiError && (error.kind === "timeout" || error.kind === "uncertain")) return t.value.noAnswer[error.kind];
  return status === 0 ? t.value.login.unreachable : status === 401 ? t.value.forbidden : error.message.replace(COMMAND, "“$1”");
}
