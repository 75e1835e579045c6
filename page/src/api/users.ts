/** Users. */
import { basicAuth, logIn, login, logOut, type Login } from "../state/session";
import { request, requestTagged, type Tagged } from "./client";
import { dryRun, type Effects } from "./effects";
import { listOf } from "./lists";

export interface User {
  name: string;
  tags: string[];
  /** Empty: the user has no password. */
  password_hash: string;
  hashing_algorithm: string;
  limits: Record<string, number>;
  /** The vhosts in which the user has permissions. */
  vhosts: string[];
}

export const TAGS = ["administrator", "monitoring", "policymaker", "management", "impersonator", "standby"] as const;

export const USERS = listOf<User>("users", ["name", "tags", "vhosts"]);

export function loadUser(name: string, signal?: AbortSignal): Promise<User & Tagged> {
  return requestTagged(["users", name], signal === undefined ? {} : { signal });
}

export async function loadOwnTags(signal: AbortSignal): Promise<string[]> {
  return (await request<{ tags: string[] }>(["whoami"], { signal })).tags;
}

export function addUser(name: string, password: string, tags: readonly string[]): Promise<void> {
  return request(["users", name], { method: "PUT", body: { password, tags }, isNew: true });
}

/** Users who change their own password stay logged in. */
export async function changePassword(name: string, password: string): Promise<void> {
  const { tags, etag } = await loadUser(name);
  await request(["users", name], { method: "PUT", body: { password, tags }, ifMatch: etag });
  const own = login.value;
  if (isOwn(own, name)) logIn({ ...own, authorization: basicAuth(name, password) });
}

export function previewTags(user: User, tags: readonly string[]): Promise<Effects> {
  return dryRun(["users", user.name], { method: "PUT", body: withTags(user, tags) });
}

export async function changeTags(user: User & Tagged, tags: readonly string[]): Promise<void> {
  await request(["users", user.name], { method: "PUT", body: withTags(user, tags), ifMatch: user.etag });
  const own = login.value;
  if (isOwn(own, user.name)) logIn({ ...own, tags });
}

/** A PUT replaces the password too. */
function withTags({ password_hash, hashing_algorithm }: User, tags: readonly string[]) {
  return { password_hash, hashing_algorithm, tags };
}

export function previewDeletion({ name }: User): Promise<Effects> {
  return dryRun(["users", name], { method: "DELETE" });
}

export async function deleteUser({ name, etag }: User & Tagged): Promise<void> {
  await request(["users", name], { method: "DELETE", ifMatch: etag });
  if (isOwn(login.value, name)) logOut();
}

/** Who has come by single sign-on is no stored user, even if one has the same name. */
function isOwn(own: Login | null, name: string): own is Login {
  return own?.user === name && own.grant === undefined;
}
