/** Single sign-on: the way to the provider and back, and the logout. */
import { parse, route } from "../../state/router";
import { HOME, logIn, type Grant, type Login } from "../../state/session";
import { SignOnNotice } from "../../state/sign-on";
import { ApiError, tryLogin } from "../client";
import { authorizationUrl, logoutUrl, newAttempt, redeem, revoke, type Attempt } from "./provider";
import { keepRenewed, timesOf } from "./renewal";
import { askOtherTabs, tell } from "./tabs";

const ATTEMPT_KEY = `warren.sign-on ${HOME}`;
/** A logout waits so long for the revocation. */
const REVOCATION_TIMEOUT_MS = 3000;

/** `hash` is the view to which the user returns. */
type KeptAttempt = Attempt & { hash: string };

export async function begin(): Promise<void> {
  // Browsers have neither hashes nor locks for other pages.
  if (!isSecureContext) throw new SignOnNotice("insecure");
  const attempt: KeptAttempt = { ...(await newAttempt()), hash: location.hash };
  sessionStorage.setItem(ATTEMPT_KEY, JSON.stringify(attempt));
  location.assign(await authorizationUrl(attempt));
}

export async function resume(): Promise<void> {
  const answer = new URLSearchParams(location.search);
  try {
    await (answer.has("code") || answer.has("error") ? finish(answer) : askOtherTabs());
  } finally {
    keepRenewed();
  }
}

/** The login of this tab has already ended. */
export async function end(grant: Grant, authorization: string): Promise<void> {
  tell({ kind: "end", id: grant.id });
  if (grant.refreshToken !== undefined) {
    // The node logs a failure, and the logout at the provider must happen all the same.
    const revoked = revoke(grant.refreshToken, authorization).catch(() => undefined);
    await Promise.race([revoked, new Promise((resolve) => setTimeout(resolve, REVOCATION_TIMEOUT_MS))]);
  }
  const url = logoutUrl(grant);
  if (url === null) throw new SignOnNotice("providerSession");
  location.assign(url);
}

async function finish(answer: URLSearchParams): Promise<void> {
  const attempt = JSON.parse(sessionStorage.getItem(ATTEMPT_KEY) ?? "null") as KeptAttempt | null;
  sessionStorage.removeItem(ATTEMPT_KEY);
  // The code must not stay in the address or in the history.
  history.replaceState(null, "", HOME + (attempt?.hash ?? ""));
  route.value = parse(location.hash);
  if (attempt === null || answer.get("state") !== attempt.state) throw new SignOnNotice("wrongState");
  const { settings } = attempt;
  const tokens = await redeem(attempt, answer);
  const authorization = `Bearer ${tokens.access_token}`;
  const { name, tags } = await tryLogin(authorization).catch((error: ApiError) => {
    throw error.message === "Not management user" ? new SignOnNotice("noTag", `${settings.scope_prefix}tag:management`) : error;
  });
  const grant = { id: crypto.randomUUID(), home: HOME, renewals: 0, settings, idToken: tokens.id_token!, refreshToken: tokens.refresh_token, ...timesOf(tokens) };
  const login: Login = { user: name, authorization, tags, grant };
  logIn(login);
  tell({ kind: "offer", login });
}
