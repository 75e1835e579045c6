/** Users and their permissions. */
import { basicAuth, logIn, login, logOut, type Login } from "../state/session";
import { request } from "./client";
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

export interface Permission {
  user: string;
  vhost: string;
  configure: string;
  write: string;
  read: string;
}

export interface TopicPermission {
  user: string;
  vhost: string;
  exchange: string;
  write: string;
  read: string;
}

export const TAGS = ["administrator", "monitoring", "policymaker", "management", "impersonator", "standby"] as const;

export const USERS = listOf<User>("users", ["name", "tags", "vhosts"]);

export function loadUser(name: string, signal: AbortSignal): Promise<User> {
  return request(["users", name], { signal });
}

export function loadPermissions(of: "users" | "vhosts", name: string, signal: AbortSignal): Promise<Permission[]> {
  return request([of, name, "permissions"], { signal });
}

export function loadTopicPermissions(user: string, signal: AbortSignal): Promise<TopicPermission[]> {
  return request(["users", user, "topic-permissions"], { signal });
}

export function addUser(name: string, password: string, tags: readonly string[]): Promise<void> {
  return request(["users", name], { method: "PUT", body: { password, tags } });
}

/** Users who change their own password stay logged in. */
export async function changePassword(name: string, password: string): Promise<void> {
  const { tags } = await request<User>(["users", name]);
  await addUser(name, password, tags);
  const own = login.value;
  if (isOwn(own, name)) logIn({ ...own, authorization: basicAuth(name, password) });
}

export async function changeTags(name: string, tags: readonly string[]): Promise<void> {
  const { password_hash, hashing_algorithm } = await request<User>(["users", name]);
  await request(["users", name], { method: "PUT", body: { password_hash, hashing_algorithm, tags } });
  const own = login.value;
  if (isOwn(own, name)) logIn({ ...own, tags });
}

export async function deleteUser(name: string): Promise<void> {
  await request(["users", name], { method: "DELETE" });
  if (isOwn(login.value, name)) logOut();
}

/** Who has come by single sign-on is no stored user, even if one has the same name. */
function isOwn(own: Login | null, name: string): own is Login {
  return own?.user === name && own.grant === undefined;
}

export function setPermission({ user, vhost, ...patterns }: Permission): Promise<void> {
  return request(["permissions", vhost, user], { method: "PUT", body: patterns });
}

export function clearPermission({ user, vhost }: Permission): Promise<void> {
  return request(["permissions", vhost, user], { method: "DELETE" });
}

export function setTopicPermission({ user, vhost, ...rest }: TopicPermission): Promise<void> {
  return request(["topic-permissions", vhost, user], { method: "PUT", body: rest });
}

export function clearTopicPermission({ user, vhost, exchange }: TopicPermission): Promise<void> {
  return request(["topic-permissions", vhost, user, exchange], { method: "DELETE" });
}
