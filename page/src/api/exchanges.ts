/** Exchanges. */
import { request, requestTagged } from "./client";
import { writeOf, type Write } from "./effects";
import { listOf } from "./lists";

export interface Exchange {
  /** Empty: the default exchange. */
  name: string;
  vhost: string;
  type: string;
  durable: boolean;
  auto_delete: boolean;
  internal: boolean;
  arguments: Record<string, unknown>;
  /** The policy that applies, if any. */
  policy?: string;
  message_stats?: { publish_in_details?: { rate: number }; publish_out_details?: { rate: number } };
}

export type ExchangeOptions = Pick<Exchange, "type" | "durable" | "auto_delete" | "internal" | "arguments">;

/** The default exchange's name in URLs and permissions. */
export const DEFAULT = "amq.default";

export const EXCHANGES = listOf<Exchange>("exchanges", [
  "name", "vhost", "type", "durable", "auto_delete", "internal",
  "message_stats.publish_in_details.rate", "message_stats.publish_out_details.rate",
]);

export function loadExchange(vhost: string, name: string, signal: AbortSignal): Promise<Exchange> {
  return request(["exchanges", vhost, name || DEFAULT], { signal });
}

export function exchangeDeclaration(vhost: string, name: string, wish: ExchangeOptions): Write {
  return writeOf(["exchanges", vhost, name], { method: "PUT", body: wish, isNew: true });
}

/** It tells the exchange from a later one of the same name. */
export async function loadExchangeTag(vhost: string, name: string): Promise<string> {
  return (await requestTagged(["exchanges", vhost, name])).etag;
}

export function deleteExchange(vhost: string, name: string, etag: string): Promise<void> {
  return request(["exchanges", vhost, name], { method: "DELETE", ifMatch: etag });
}

/** Predeclared exchanges cannot be deleted. */
export function isPredeclared(name: string): boolean {
  return name === "" || name.startsWith("amq.");
}
