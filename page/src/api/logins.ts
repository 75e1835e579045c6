/** Begins and ends logins. Single sign-on and its library are loaded only if the node offers it. */
import { login, logOut } from "../state/session";
import { hasSignOn, notice, SignOnNotice } from "../state/sign-on";

type SignOn = typeof import("./sign-on");

/** Call it before the first render: the provider may just have sent the user back, or another tab may have a login. */
export async function resumeLogin(): Promise<void> {
  if (hasSignOn) await withSignOn(({ resume }) => resume());
}

/** Leaves the page for the provider. */
export function signIn(): Promise<void> {
  notice.value = null;
  return withSignOn(({ begin }) => begin());
}

export async function signOut(): Promise<void> {
  const { grant, authorization = "" } = login.value ?? {};
  logOut();
  notice.value = null;
  if (grant !== undefined) await withSignOn(({ end }) => end(grant, authorization));
}

async function withSignOn(act: (signOn: SignOn) => Promise<void>): Promise<void> {
  try {
    await act(await import("./sign-on"));
  } catch (error) {
    notice.value = error instanceof SignOnNotice ? error : new SignOnNotice("failed", (error as Error).message);
  }
}
