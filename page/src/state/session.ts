/**
 * The login. It is in memory, and in sessionStorage for a reload. Only single sign-on shares it with other tabs.
 *
 * There is no cookie, so there is no CSRF and none can be stolen.
 */
import { signal } from "@preact/signals";

const KEY = "warren.login";
/** The address of the page, with a proxy's prefix. */
export const HOME = new URL(".", location.href).href;

export interface Login {
  user: string;
  /** The Authorization header. */
  authorization: string;
  tags: readonly string[];
  /** Only after single sign-on. */
  grant?: Grant;
}

/** What the provider has given, beside the access token. */
export interface Grant {
  id: string;
  /** The `HOME` of the cluster that it is for. */
  home: string;
  /** How often its tokens have been replaced. */
  renewals: number;
  settings: SignOnSettings;
  idToken: string;
  refreshToken: string | undefined;
  /** Of the access token, in ms since 1970. */
  renewsAt: number;
  expiresAt: number;
}

/** The answer of `/sso/settings`. */
export type SignOnSettings = {
  provider: { issuer: string; authorization_endpoint: string; token_endpoint: string; end_session_endpoint?: string };
  client_id: string;
  scope: string;
  scope_prefix: string;
  redirect_path: string;
  authorization_params: Record<string, string>;
};

export const login = signal<Login | null>(storedLogin());
/** The credentials have changed or expired. The page keeps its state until the next login. */
export const isExpired = signal(false);
/** Requests that wait for the next login. */
let waiting: (() => void)[] = [];
let renewer: ((stale: Grant) => Promise<void>) | null = null;

export const isAdministrator = () => hasTag("administrator");
export const isMonitor = () => hasTag("monitoring") || isAdministrator();
export const isPolicymaker = () => hasTag("policymaker") || isAdministrator();
export const maySeeLinks = () => isMonitor() || isPolicymaker();

function hasTag(tag: string): boolean {
  return login.value?.tags.includes(tag) ?? false;
}

/** A Basic Authorization header, in UTF-8. */
export function basicAuth(user: string, password: string): string {
  const bytes = new TextEncoder().encode(`${user}:${password}`);
  return `Basic ${btoa(String.fromCharCode(...bytes))}`;
}

export function logIn(next: Login): void {
  sessionStorage.setItem(KEY, JSON.stringify(next));
  login.value = next;
  releaseWaiting();
}

export function logOut(): void {
  sessionStorage.removeItem(KEY);
  login.value = null;
  releaseWaiting();
}

/** Prompt for a login, unless a newer one has replaced the rejected one. */
export function expire(rejected: Login): void {
  if (login.value !== rejected || isExpired.value) return;
  sessionStorage.removeItem(KEY);
  isExpired.value = true;
}

export function setRenewer(renew: typeof renewer): void {
  renewer = renew;
}

/** Replace the token of a login, or else prompt for a new login. Throws if that cannot be decided now. */
export async function renewOrExpire(stale: Login): Promise<void> {
  if (stale.grant === undefined || renewer === null) expire(stale);
  else await renewer(stale.grant);
}

/** The login for a request of `user`. If it has expired, waits for the next; throws if that is another's. */
export async function awaitLogin(user: string | undefined): Promise<Login | null> {
  // The timer for the renewal has not run while the computer slept.
  if (login.value?.grant !== undefined && Date.now() >= login.value.grant.expiresAt) await renewOrExpire(login.value);
  if (isExpired.value) await new Promise<void>((resolve) => waiting.push(resolve));
  if (login.value?.user !== user) throw new Error("another user has logged in");
  return login.value;
}

function releaseWaiting(): void {
  isExpired.value = false;
  for (const resolve of waiting) resolve();
  waiting = [];
}

function storedLogin(): Login | null {
  const stored = JSON.parse(sessionStorage.getItem(KEY) ?? "null") as Login | null;
  // Clusters under different prefixes of one proxy share the storage.
  return (stored?.grant?.home ?? HOME) === HOME ? stored : null;
}
