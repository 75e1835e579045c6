/** The requests of OpenID Connect's code flow. The library makes and checks them, and the node relays them to the provider. */
import * as oauth from "oauth4webapi";
import { HOME, type Grant, type SignOnSettings } from "../../state/session";
import { SignOnNotice } from "../../state/sign-on";
import { signOnRequest } from "../client";

/** What a tab keeps while its user is at the provider. */
export interface Attempt {
  settings: SignOnSettings;
  state: string;
  nonce: string;
  verifier: string;
}

export type Tokens = oauth.TokenEndpointResponse;

export async function newAttempt(): Promise<Attempt> {
  const settings = (await (await signOnRequest("settings")).json()) as SignOnSettings;
  return { settings, state: oauth.generateRandomState(), nonce: oauth.generateRandomNonce(), verifier: oauth.generateRandomCodeVerifier() };
}

export async function authorizationUrl({ settings, state, nonce, verifier }: Attempt): Promise<URL> {
  return withParams(settings.provider.authorization_endpoint, {
    ...settings.authorization_params,
    client_id: settings.client_id,
    redirect_uri: redirectUri(settings),
    response_type: "code",
    scope: settings.scope,
    state,
    nonce,
    code_challenge: await oauth.calculatePKCECodeChallenge(verifier),
    code_challenge_method: "S256",
  });
}

/** Check the provider's answer, and exchange its code. */
export async function redeem({ settings, state, nonce, verifier }: Attempt, answer: URLSearchParams): Promise<Tokens> {
  const { provider } = settings;
  const client = { client_id: settings.client_id };
  try {
    const checked = oauth.validateAuthResponse(provider, client, answer, state);
    const response = await oauth.authorizationCodeGrantRequest(provider, client, oauth.None(), checked, redirectUri(settings), verifier, relayed(""));
    return await oauth.processAuthorizationCodeResponse(provider, client, response, { expectedNonce: nonce });
  } catch (error) {
    throw explained(error, provider.issuer);
  }
}

export async function refresh({ provider, client_id }: SignOnSettings, refreshToken: string, authorization: string): Promise<Tokens> {
  try {
    const response = await oauth.refreshTokenGrantRequest(provider, { client_id }, oauth.None(), refreshToken, relayed(authorization));
    return await oauth.processRefreshTokenResponse(provider, { client_id }, response);
  } catch (error) {
    throw explained(error, provider.issuer);
  }
}

export async function revoke(refreshToken: string, authorization: string): Promise<void> {
  await signOnRequest("revoke", new URLSearchParams({ token: refreshToken }), authorization);
}

/** null: the provider has no logout. */
export function logoutUrl({ settings, idToken }: Grant): URL | null {
  const endpoint = settings.provider.end_session_endpoint;
  if (endpoint === undefined) return null;
  return withParams(endpoint, { client_id: settings.client_id, id_token_hint: idToken, post_logout_redirect_uri: HOME });
}

/** The node has checked the scheme of the endpoint, which may be http on its own machine. */
function relayed(authorization: string): oauth.TokenEndpointRequestOptions {
  return {
    [oauth.customFetch]: (_url, { body }) => signOnRequest("token", body, authorization),
    [oauth.allowInsecureRequests]: true,
  };
}

function redirectUri(settings: SignOnSettings): string {
  return HOME + settings.redirect_path;
}

function withParams(endpoint: string, params: Record<string, string>): URL {
  const url = new URL(endpoint);
  for (const [name, value] of Object.entries(params)) url.searchParams.set(name, value);
  return url;
}

function explained(error: unknown, issuer: string): unknown {
  if (error instanceof oauth.AuthorizationResponseError) {
    return new SignOnNotice("denied", [error.error, error.error_description].filter(Boolean).join(": "));
  }
  if (!(error instanceof oauth.OperationProcessingError)) return error;
  if (error.code === oauth.JWT_TIMESTAMP_CHECK) return new SignOnNotice("wrongClock");
  // The library has no code for a wrong issuer.
  return error.message.includes('"iss"') ? new SignOnNotice("wrongIssuer", issuer) : new SignOnNotice("failed", error.message);
}
