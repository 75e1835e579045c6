/** Asks the node's public HTTP API, `/api`. Everything that the page knows or changes goes through `ask`. */
import { told } from "../state/subscriptions";
import { expire, validLogin } from "../state/session";

/** The node has refused, or did not answer (status 0). The message is what it said, also of single fields. */
export class ApiError extends Error {
  constructor(readonly status: number, reason: string, readonly fields: Readonly<Record<string, string>> = {}) {
    super(reason);
  }
}

export interface Question {
  method?: "GET" | "PUT" | "POST" | "DELETE";
  query?: Record<string, string | number | undefined>;
  /** A file goes as it is, and all else as JSON. */
  body?: unknown;
  signal?: AbortSignal;
}

/** Ask for a path, which is given in parts that are not encoded yet: `["queues", "/", "orders"]`. */
export async function ask<T>(path: readonly string[], question: Question = {}): Promise<T> {
  const known = question.method === undefined ? told(urlOf(path, question.query), question.signal) : undefined;
  if (known !== undefined) {
    if (known.status < 400) return known.body as T;
    throw new ApiError(known.status, String((known.body as { reason?: unknown } | null)?.reason));
  }
  const response = await answerTo(path, question);
  return (response.status === 200 ? await response.json() : null) as T;
}

/**
 * The answer before it is read. Raises ApiError if the node refuses.
 *
 * If the login has expired, nothing was done. So the same request goes out again as soon as the user is back.
 */
export async function answerTo(path: readonly string[], question: Question = {}): Promise<Response> {
  for (;;) {
    const login = await validLogin();
    const response = await send(urlOf(path, question.query), login?.authorization ?? "", question);
    if (response.ok) return response;
    const { error, reason, fields } = await refusalOf(response);
    // A refusal of a single thing is "not_authorised", with an s.
    if (response.status !== 401 || error !== "not_authorized" || login === null) {
      throw new ApiError(response.status, reason, fields);
    }
    expire(login);
  }
}

/** Try a login, and learn what the user may see. Raises ApiError if it is refused. */
export async function tryLogin(authorization: string): Promise<{ name: string; tags: string[] }> {
  const response = await send(urlOf(["whoami"]), authorization, {});
  if (!response.ok) {
    throw new ApiError(response.status, (await refusalOf(response)).reason);
  }
  return response.json();
}

export function urlOf(path: readonly string[], query: Question["query"] = {}): string {
  const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== "");
  const words = new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
  let parts = path.map((part) => encodeURIComponent(part.toWellFormed()));
  // Browsers leave out such parts, also if they are encoded once.
  if (parts.some((part) => part === "." || part === "..")) {
    parts = parts.map((part) => encodeURIComponent(part.replaceAll(".", "%2E")));
    words.set("encoded", "twice");
  }
  return `api/${parts.join("/")}${words.size > 0 ? `?${words}` : ""}`;
}

async function send(url: string, authorization: string, question: Question): Promise<Response> {
  try {
    return await fetch(url, {
      method: question.method ?? "GET",
      // No page of another site can send the second header. By it the node knows this page behind any proxy.
      headers: { Authorization: authorization, "X-Requested-With": "warren" },
      // Without it, the browser would ask for a password in a window of its own, and remember it.
      credentials: "omit",
      body: question.body instanceof Blob ? question.body : question.body === undefined ? null : JSON.stringify(question.body),
      signal: question.signal ?? null,
    });
  } catch (error) {
    question.signal?.throwIfAborted();
    throw new ApiError(0, String(error));
  }
}

async function refusalOf(response: Response): Promise<{ error: string; reason: string; fields?: Record<string, string> }> {
  const text = await response.text();
  try {
    const { error, reason, fields } = JSON.parse(text);
    return { error: String(error), reason: String(reason), fields };
  } catch {
    return { error: "", reason: text || response.statusText };
  }
}
