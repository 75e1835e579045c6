/**
 * Renews the access token before it expires.
 *
 * A provider may take each refresh token only once, and end the login at a second use. So the tabs take a lock for it.
 */
import { effect } from "@preact/signals";
import { expire, isExpired, logIn, login, setRenewer, type Grant, type Login } from "../../state/session";
import { notice, SignOnNotice } from "../../state/sign-on";
import { ApiError, tryLogin } from "../client";
import { refresh, type Tokens } from "./provider";
import { tell } from "./tabs";

/** The part of a token's life after which it is renewed. */
const RENEWAL_SHARE = 0.75;
const RETRY_MS = 3000;
/** The lock of a used refresh token is kept so long, so that other tabs get the new one first. */
const SPENT_LOCK_MS = 30_000;
/** For a token whose life the provider does not state. */
const LIFE_S_DEFAULT = 300;
/** Tokens count in whole seconds, and a request takes time to arrive. */
const EXPIRY_MARGIN_MS = 1500;
/** A longer timer would fire at once. */
const TIMER_MS_MAX = 2 ** 31 - 1;

let running: { of: Grant; done: Promise<void> } | null = null;

export function keepRenewed(): void {
  setRenewer(renew);
  effect(() => {
    const grant = isExpired.value ? undefined : login.value?.grant;
    if (grant?.refreshToken === undefined) return;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const schedule = (ms: number) => {
      if (isCurrent(grant)) timer = setTimeout(() => renew(grant).catch(() => schedule(RETRY_MS)), Math.min(ms, TIMER_MS_MAX));
    };
    schedule(grant.renewsAt - Date.now());
    return () => clearTimeout(timer);
  });
}

/** When tokens that have just come are due. It counts from now, since the browser's clock may differ from the provider's. */
export function timesOf(tokens: Tokens): Pick<Grant, "renewsAt" | "expiresAt"> {
  const lifeMs = Math.max((tokens.expires_in ?? LIFE_S_DEFAULT) * 1000 - EXPIRY_MARGIN_MS, EXPIRY_MARGIN_MS);
  return { renewsAt: Date.now() + lifeMs * RENEWAL_SHARE, expiresAt: Date.now() + lifeMs };
}

/** Afterwards the login has newer tokens, or has expired. Throws if the node or the provider is unreachable. */
async function renew(stale: Grant): Promise<void> {
  if (!isCurrent(stale)) return;
  if (running === null || !isSame(running.of, stale)) {
    const done = renewUnderLock(stale).finally(() => {
      if (running?.done === done) running = null;
    });
    running = { of: stale, done };
  }
  return running.done;
}

function renewUnderLock(stale: Grant): Promise<void> {
  const replaced = new AbortController();
  const stopWatching = effect(() => {
    if (!isCurrent(stale)) replaced.abort();
  });
  return new Promise<void>((resolve, reject) => {
    navigator.locks.request(`warren.login ${stale.id} ${stale.renewals}`, { signal: replaced.signal }, async () => {
      if (isCurrent(stale)) await spend(stale);
      resolve();
      if (!isExpired.value) await new Promise((release) => setTimeout(release, SPENT_LOCK_MS));
    }).catch((error) => (replaced.signal.aborted ? resolve() : reject(error)));
  }).finally(stopWatching);
}

async function spend(stale: Grant): Promise<void> {
  let tokens: Tokens;
  try {
    if (stale.refreshToken === undefined) throw new SignOnNotice("noRefresh");
    tokens = await refresh(stale.settings, stale.refreshToken, login.value!.authorization);
  } catch (error) {
    if (error instanceof ApiError && error.status !== 400) throw error;
    if (isCurrent(stale)) giveUp(error as Error);
    return;
  }
  if (!isCurrent(stale)) return;
  const grant = {
    ...stale,
    ...timesOf(tokens),
    renewals: stale.renewals + 1,
    refreshToken: tokens.refresh_token ?? stale.refreshToken,
    idToken: tokens.id_token ?? stale.idToken,
  };
  const renewed = { ...login.value!, authorization: `Bearer ${tokens.access_token}`, grant };
  share(renewed);
  // The new token may have other tags. If it is refused, so is the next request, which deals with that.
  const caller = await tryLogin(renewed.authorization).catch(() => null);
  if (caller !== null && isCurrent(grant)) share({ ...renewed, user: caller.name, tags: caller.tags });
}

function share(next: Login): void {
  logIn(next);
  tell({ kind: "update", login: next });
}

function giveUp(error: Error): void {
  notice.value = error instanceof SignOnNotice ? error : new SignOnNotice("failed", error.message);
  expire(login.value!);
}

function isCurrent(grant: Grant): boolean {
  return !isExpired.value && isSame(login.value?.grant, grant);
}

function isSame(one: Grant | undefined, other: Grant): boolean {
  return one?.id === other.id && one.renewals === other.renewals;
}
