/**
 * A real OpenID provider, oidc-provider, with one account for each name. Its pages load nothing from other hosts.
 *
 * Environment: ISSUER, its URL; CERTIFICATE and KEY, its files for TLS; CLIENT_SECRET.
 */
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import type { IncomingMessage, ServerResponse } from "node:http";
import { createServer } from "node:https";
import { text } from "node:stream/consumers";
import Provider, { type ClientMetadata } from "oidc-provider";

const { ISSUER = "", CERTIFICATE = "", KEY = "", CLIENT_SECRET = "" } = process.env;
const RESOURCE = "urn:warren";
/** A token is valid so much longer than the page is told. A short life then causes renewals, but no race with a busy machine. */
const SLACK_S = 10;
const USUAL = {
  audience: "rabbitmq",
  /** The claim `iss` of access tokens. */
  issuer: ISSUER,
  format: "jwt" as "jwt" | "opaque",
  roles: ["rabbitmq.tag:administrator", "rabbitmq.configure:*/*", "rabbitmq.write:*/*", "rabbitmq.read:*/*"],
  lifeS: 3600,
  hasRefreshTokens: true,
  isDown: false,
  /** Requests for this path get no answer. */
  hangsAt: "",
};

/** How the provider behaves. A test may change it. */
export const behaviour = { ...USUAL };

export function resetBehaviour(): void {
  Object.assign(behaviour, USUAL);
}

export async function startProvider(clients: ClientMetadata[]): Promise<{ provider: Provider; stop: () => void }> {
  const provider = makeProvider(clients);
  const answer = provider.callback();
  const server = createServer({ cert: readFileSync(CERTIFICATE), key: readFileSync(KEY) }, (request, response) => {
    if (request.url === behaviour.hangsAt) return;
    if (behaviour.isDown) response.writeHead(503).end();
    else if (request.url?.startsWith("/interaction/")) void interact(provider, request, response);
    else void answer(request, response);
  });
  const { hostname, port } = new URL(ISSUER);
  await once(server.listen(Number(port), hostname === "localhost" ? "127.0.0.1" : hostname), "listening");
  return { provider, stop: () => server.close().closeAllConnections() };
}

function makeProvider(clients: ClientMetadata[]): Provider {
  const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });
  return new Provider(ISSUER, {
    clients: clients.map((client) => ({ grant_types: ["authorization_code", "refresh_token"], ...client })),
    jwks: { keys: [key] },
    cookies: { keys: [CLIENT_SECRET] },
    pkce: { required: () => true },
    claims: { openid: ["sub"], profile: ["preferred_username"] },
    findAccount: (_context, accountId) => ({ accountId, claims: () => ({ sub: accountId }) }),
    issueRefreshToken: () => behaviour.hasRefreshTokens,
    // A second use of a refresh token ends the grant.
    rotateRefreshToken: true,
    ttl: { AccessToken: () => behaviour.lifeS, IdToken: 3600, RefreshToken: 3600, Grant: 3600, Interaction: 3600, Session: 3600 },
    formats: {
      customizers: {
        jwt: (_context, _token, jwt) => {
          const claims = { iss: behaviour.issuer, roles: behaviour.roles, preferred_username: String(jwt.payload.sub).replace("id-of-", "") };
          Object.assign(jwt.payload, claims, { exp: Number(jwt.payload.exp) + SLACK_S });
        },
      },
    },
    features: {
      devInteractions: { enabled: false },
      revocation: { enabled: true },
      rpInitiatedLogout: {
        logoutSource: (context, form) => {
          context.body = `${form}<button form="op.logoutForm" name="logout" value="yes">End the session</button>`;
        },
      },
      resourceIndicators: {
        defaultResource: () => RESOURCE,
        useGrantedResource: () => true,
        getResourceServerInfo: () => ({ scope: "", audience: behaviour.audience, accessTokenFormat: behaviour.format }),
      },
    },
    renderError: (context, error) => {
      context.body = error;
    },
  });
}

/** Asks for a name, and consents to everything. */
async function interact(provider: Provider, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const { params, session } = await provider.interactionDetails(request, response);
  if (session === undefined && request.method === "GET") {
    const form = '<form method="post"><label>Account<input name="account"></label><button>Continue</button></form>';
    return void response.setHeader("Content-Type", "text/html").end(form);
  }
  const name = new URLSearchParams(await text(request)).get("account");
  if (name === "") return provider.interactionFinished(request, response, { error: "access_denied", error_description: "no account" });
  const accountId = session?.accountId ?? `id-of-${name}`;
  const grant = new provider.Grant({ accountId, clientId: String(params.client_id) });
  grant.addOIDCScope(String(params.scope));
  await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
}
