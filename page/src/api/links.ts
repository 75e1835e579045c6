/** Shovels, federation links and MQTT bridges. */
import { request, requestTagged } from "./client";
import { dryRun, type Effects } from "./effects";
import { listOf } from "./lists";

export interface Link {
  vhost: string;
  name: string;
  type: string;
  /** With `parameter`, what defines the link. An upstream of federation defines many. */
  component: string;
  parameter: string;
  node: string | null;
  state: string;
  /** Why it is blocked, failed or paused. */
  reason: string;
  last_error: string;
  /** In ms since 1970. */
  last_error_at: number | null;
  source: string;
  destination: string;
  forwarded: number;
  doubtful: number;
  dropped: number;
  /** null: the source cannot be asked, so `lag` has only what is under way. */
  backlog: number | null;
  lag: number;
  rate: number;
  stalled_s: number;
  exactly_once: boolean;
  /** The queues that it has made for itself, and that are deleted with it. `messages` is null where they cannot be counted. */
  buffers: { uri: string; messages: number | null }[];
}

export const LINKS = listOf<Link>("links");

export function previewShovel(vhost: string, name: string, value: Record<string, string>): Promise<Effects> {
  return dryRun(["parameters", "shovel", vhost, name], { method: "PUT", body: { value } });
}

export function addShovel(vhost: string, name: string, value: Record<string, string>): Promise<void> {
  return request(["parameters", "shovel", vhost, name], { method: "PUT", body: { value }, isNew: true });
}

export function pauseLink({ vhost, component, parameter }: Link, isPaused: boolean): Promise<void> {
  return request(["links", vhost, component, parameter, "pause"], { method: isPaused ? "PUT" : "DELETE" });
}

export function restartLink({ vhost, component, parameter }: Link): Promise<void> {
  return request(["links", vhost, component, parameter, "restart"], { method: "POST" });
}

/** What the deletion of a link would take along. */
export interface LinkDeletion {
  /** The version of its parameter. */
  etag: string;
  /** All links of that parameter. */
  links: Link[];
}

export async function loadLinkDeletion({ vhost, component, parameter }: Link): Promise<LinkDeletion> {
  const { etag } = await requestTagged(["parameters", component, vhost, parameter]);
  const links = await request<Link[]>(["links", vhost]);
  return { etag, links: links.filter((each) => each.component === component && each.parameter === parameter) };
}

export function deleteLink({ vhost, component, parameter }: Link, etag: string): Promise<void> {
  return request(["parameters", component, vhost, parameter], { method: "DELETE", ifMatch: etag });
}
