/** The client of the node's public HTTP API. Every request of the page goes through this file. */
import { parseJson } from "./json";
import { cachedResponse, type WatchResponse } from "./response-cache";
import { withTimeLimit } from "./time-limit";
import { awaitLogin, expire, login as currentLogin, renewOrExpire } from "../state/session";

/** Longer than a node lets a request wait for a quorum, or for the provider of single sign-on. */
const LOOK_MS_MAX = 60_000;
/** For a change or a download, which may be large. Any request ends sooner if the node falls silent. */
const TRANSFER_MS_MAX = 3_600_000;
/** A proxy answers with these when it has lost the node. */
const GATEWAY_STATUSES = [502, 504];

/**
 * An error response, or status 0 if none has come. `fields` has validation errors by field name.
 *
 * `kind` is the answer's `error`. Without an answer it is "uncertain" for a change, and else "timeout" or empty.
 */
export class ApiError extends Error {
  constructor(readonly status: number, reason: string, readonly fields: Readonly<Record<string, string>> = {}, readonly kind = "") {
    super(reason);
  }
}

export interface RequestOptions {
  method?: "GET" | "PUT" | "POST" | "PATCH" | "DELETE";
  query?: Record<string, string | number | undefined>;
  /** A Blob or a form is sent as it is, anything else as JSON. */
  body?: unknown;
  /** Only a look can be cancelled, so a request that has one is taken to change nothing. */
  headers?: Record<string, string>;
  signal?: AbortSignal | undefined;
  /** Change the object only if it still has this `etag`. Otherwise the error has the kind "conflict". */
  ifMatch?: string;
  /** Only create the object. If it is there, the error has the kind "exists". */
  isNew?: boolean;
}

/** An object with the version in which it was read. */
export interface Tagged {
  etag: string;
}

/** Request JSON. The path is given as unencoded segments: `["queues", "/", "orders"]`. */
export async function request<T>(path: readonly string[], options: RequestOptions = {}): Promise<T> {
  return (await requestResponse(path, options)).body as T;
}

/** Request an object that the user may go on to change. */
export async function requestTagged<T extends object>(path: readonly string[], options: RequestOptions = {}): Promise<T & Tagged> {
  const { body, etag = "" } = await requestResponse(path, options);
  return { ...(body as T), etag };
}

async function requestResponse(path: readonly string[], options: RequestOptions): Promise<WatchResponse> {
  const cached = options.method === undefined ? cachedResponse(apiUrl(path, options.query), options.signal) : undefined;
  if (cached !== undefined) {
    if (cached.status < 400) return cached;
    const { error, reason } = (cached.body ?? {}) as { error?: string; reason?: string };
    throw new ApiError(cached.status, String(reason), {}, error);
  }
  const response = await fetchResponse(path, options, isLook(path, options) && !(options.body instanceof Blob) ? LOOK_MS_MAX : TRANSFER_MS_MAX);
  const { status, headers } = response;
  return { status, body: status === 200 ? parseJson(await response.text()) : null, etag: headers.get("ETag") ?? undefined };
}

/**
 * The raw response. Throws ApiError on an error status.
 *
 * A request that is rejected for an expired login had no effect, so it is retried after a renewal or the next login.
 *
 * @param totalMs null: the body is a stream, and the caller limits its time.
 */
export async function fetchResponse(path: readonly string[], options: RequestOptions = {}, totalMs: number | null = TRANSFER_MS_MAX): Promise<Response> {
  const isChange = !isLook(path, options);
  const user = currentLogin.value?.user;
  for (let isRenewed = false; ; isRenewed = !isRenewed) {
    const login = await awaitLogin(user);
    const response = await send(apiUrl(path, options.query), login?.authorization ?? "", options, totalMs).catch((error) => {
      throw isChange ? new ApiError(0, error.message, {}, "uncertain") : error;
    });
    if (response.ok) return response;
    if (isChange && GATEWAY_STATUSES.includes(response.status)) throw new ApiError(0, response.statusText, {}, "uncertain");
    const { error, reason, fields } = await parseError(response);
    if (response.status === 412) throw new ApiError(412, reason, fields, options.isNew ? "exists" : "conflict");
    // A missing permission is "not_authorised", with an s; bad credentials are "not_authorized".
    if (response.status !== 401 || error !== "not_authorized" || login === null) {
      throw new ApiError(response.status, reason, fields, error);
    }
    if (isRenewed) expire(login);
    else await renewOrExpire(login);
  }
}

/** Whether a request changes nothing. */
function isLook(path: readonly string[], { method = "GET", query, body, signal }: RequestOptions): boolean {
  const isDryRun = path[0] === "dry-run" || [query, body].some((each) => Object(each).dry_run);
  return method === "GET" || signal !== undefined || isDryRun;
}

/** Check credentials, and return the user's name and tags. Throws ApiError. */
export async function tryLogin(authorization: string): Promise<{ name: string; tags: string[] }> {
  const response = await send(apiUrl(["whoami"]), authorization, {}, LOOK_MS_MAX);
  if (!response.ok) {
    throw new ApiError(response.status, (await parseError(response)).reason);
  }
  return response.json();
}

/** A request under `/sso`, which needs no login, but goes before those of strangers with one. Throws ApiError, with the status 400 if repeating it will not help. */
export async function signOnRequest(name: "settings" | "token" | "revoke", form?: URLSearchParams, authorization = ""): Promise<Response> {
  const response = await send(`sso/${name}`, authorization, form ? { method: "POST", body: form } : {}, LOOK_MS_MAX);
  if (response.ok) return response;
  const { error, reason } = await parseError(response);
  if (error !== "") throw new ApiError(response.status, reason);
  throw new ApiError(502, `sso/${name} answers ${response.status}: check that the nodes run, and that each has the settings for single sign-on`);
}

export function apiUrl(path: readonly string[], query: RequestOptions["query"] = {}): string {
  const present = Object.entries(query).filter(([, value]) => value !== undefined && value !== "");
  const params = new URLSearchParams(present.map(([name, value]) => [name, String(value)]));
  let parts = path.map((part) => encodeURIComponent(part.toWellFormed()));
  // Browsers remove dot segments, even percent-encoded ones.
  if (parts.some((part) => part === "." || part === "..")) {
    parts = parts.map((part) => encodeURIComponent(part.replaceAll(".", "%2E")));
    params.set("encoded", "twice");
  }
  return `api/${parts.join("/")}${params.size > 0 ? `?${params}` : ""}`;
}

/** Unless `totalMs` is null, the response has come whole: a node may also fall silent in the middle of a body. */
async function send(url: string, authorization: string, options: RequestOptions, totalMs: number | null): Promise<Response> {
  const signals = options.signal ? [options.signal] : [];
  const start = (...limits: AbortSignal[]) => fetch(url, { ...initOf(authorization, options), signal: AbortSignal.any([...signals, ...limits]) });
  try {
    if (totalMs === null) return await start();
    return await withTimeLimit(totalMs, isAlive, async (limit) => {
      const response = await start(limit);
      const body = await response.arrayBuffer();
      return new Response(body.byteLength > 0 ? body : null, response);
    });
  } catch (error) {
    options.signal?.throwIfAborted();
    const isTimeout = (error as Error).name === "TimeoutError";
    throw isTimeout ? new ApiError(0, "the node has not answered in time", {}, "timeout") : new ApiError(0, "the node is unreachable");
  }
}

function initOf(authorization: string, options: RequestOptions): RequestInit {
  return {
    method: options.method ?? "GET",
    // Other sites cannot set X-Requested-With, so it identifies this page behind any proxy.
    // Prefer: the page can show a queue or a total that lacks the numbers of a shard.
    headers: { Authorization: authorization, "X-Requested-With": "warren", Prefer: "handling=lenient", ...conditionOf(options), ...options.headers },
    // An ETag stands for what a form can change, so a response with the same one may have other numbers.
    cache: "no-store",
    // Otherwise a 401 opens the browser's own password dialog, which caches the credentials.
    credentials: "omit",
    body: options.body instanceof Blob || options.body instanceof URLSearchParams ? options.body : options.body === undefined ? null : JSON.stringify(options.body),
  };
}

function isAlive(signal: AbortSignal): Promise<boolean> {
  return fetch("health/live", { cache: "no-store", credentials: "omit", signal }).then(({ status }) => status < 500, () => false);
}

function conditionOf({ isNew, ifMatch }: RequestOptions): Record<string, string> {
  return isNew ? { "If-None-Match": "*" } : ifMatch === undefined ? {} : { "If-Match": ifMatch };
}

async function parseError(response: Response): Promise<{ error: string; reason: string; fields?: Record<string, string> }> {
  const text = await response.text();
  try {
    const { error, reason, fields } = JSON.parse(text);
    return { error: String(error), reason: String(reason), fields };
  } catch {
    return { error: "", reason: text || response.statusText };
  }
}
