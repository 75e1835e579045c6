/** Shares a login by single sign-on among the tabs of the page, so that no token has to be in a storage that outlasts them. */
import { HOME, isExpired, logIn, login, logOut, type Login } from "../../state/session";

type Message =
  | { kind: "ask" }
  /** `offer` is also for tabs without a login, and `update` only for those with the same grant. */
  | { kind: "offer" | "update"; login: Login }
  | { kind: "end"; id: string };

/** A new tab waits so long for the others. A later answer still counts. */
const ANSWER_TIMEOUT_MS = 150;

const channel = new BroadcastChannel(`warren.login ${HOME}`);

channel.onmessage = ({ data: message }: MessageEvent<Message>) => {
  const own = isExpired.value ? null : login.value;
  if (message.kind === "ask") {
    if (own?.grant !== undefined) tell({ kind: "offer", login: own });
  } else if (message.kind === "end") {
    if (login.value?.grant?.id === message.id) logOut();
  } else if (own === null ? message.kind === "offer" : isCurrent(message.login, own)) {
    logIn(message.login);
  }
};

export function tell(message: Message): void {
  channel.postMessage(message);
}

/** Take over the login of another tab, or its newer tokens. */
export async function askOtherTabs(): Promise<void> {
  tell({ kind: "ask" });
  await new Promise((resolve) => setTimeout(resolve, ANSWER_TIMEOUT_MS));
}

function isCurrent({ grant: other }: Login, { grant: own }: Login): boolean {
  return other !== undefined && other.id === own?.id && other.renewals >= own.renewals;
}
