/** Policies and operator policies. */
import { request } from "./client";
import { listOf } from "./lists";
import { dryRun, type Effects } from "./effects";

export type PolicyKind = "policies" | "operator-policies";

export interface Policy {
  vhost: string;
  name: string;
  pattern: string;
  "apply-to": string;
  definition: Record<string, unknown>;
  priority: number;
}

export const APPLY_TO = ["all", "queues", "classic_queues", "quorum_queues", "streams", "exchanges"] as const;

export const POLICIES = {
  policies: listOf<Policy>("policies"),
  "operator-policies": listOf<Policy>("operator-policies"),
};

export function loadPolicy(kind: PolicyKind, vhost: string, name: string, signal: AbortSignal): Promise<Policy> {
  return request([kind, vhost, name], { signal });
}

/** Not validated here: the node reports each invalid field. */
export function putPolicy(kind: PolicyKind, { vhost, name, ...rest }: Record<keyof Policy, unknown>): Promise<void> {
  return request([kind, String(vhost), String(name)], { method: "PUT", body: rest });
}

export function previewPolicy(kind: PolicyKind, { vhost, name, ...rest }: Record<keyof Policy, unknown>): Promise<Effects> {
  return dryRun([kind, String(vhost), String(name)], { method: "PUT", body: rest });
}

export function previewDeletion(kind: PolicyKind, { vhost, name }: Policy): Promise<Effects> {
  return dryRun([kind, vhost, name], { method: "DELETE" });
}

export function deletePolicy(kind: PolicyKind, { vhost, name }: Policy): Promise<void> {
  return request([kind, vhost, name], { method: "DELETE" });
}
