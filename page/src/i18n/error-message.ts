/** Why something was not shown or not done, for people. The node says it in English, and often for programs. */
import { t } from ".";
import { ApiError } from "../api/client";

export function reasonOf(error: Error): string {
  const status = error instanceof ApiError ? error.status : null;
  return status === 0 ? t.value.login.unanswered : status === 401 ? t.value.forbidden : error.message;
}
