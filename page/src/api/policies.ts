/** Policies and operator policies. */
import { requestTagged, type RequestOptions, type Tagged } from "./client";
import { listOf } from "./lists";
import { writeOf, type Write } from "./effects";

export type PolicyKind = "policies" | "operator-policies";

export interface Policy {
  vhost: string;
  name: string;
  pattern: string;
  "apply-to": string;
  definition: Record<string, unknown>;
  priority: number;
}

/** Not validated here: the node reports each invalid field. */
export type PolicyBody = Record<keyof Policy, unknown> & Pick<Policy, "vhost" | "name">;

export const APPLY_TO = ["all", "queues", "classic_queues", "quorum_queues", "streams", "exchanges"] as const;

export const POLICIES = {
  policies: listOf<Policy>("policies"),
  "operator-policies": listOf<Policy>("operator-policies"),
};

export function loadPolicy(kind: PolicyKind, vhost: string, name: string, signal?: AbortSignal): Promise<Policy & Tagged> {
  return requestTagged([kind, vhost, name], { signal });
}

export function policyChange(kind: PolicyKind, { vhost, name, ...body }: PolicyBody, condition: Pick<RequestOptions, "ifMatch" | "isNew">): Write {
  return writeOf([kind, vhost, name], { method: "PUT", body, ...condition });
}

export function policyDeletion(kind: PolicyKind, { vhost, name, etag }: Policy & Tagged): Write {
  return writeOf([kind, vhost, name], { method: "DELETE", ifMatch: etag });
}
