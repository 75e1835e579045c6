/** Publishes single test messages. */
import { request } from "./client";

export interface Draft {
  vhost: string;
  /** Empty: the default exchange, which routes by queue name. */
  exchange: string;
  routingKey: string;
  properties: Record<string, unknown>;
  payload: Blob;
}

/** `queues` is absent if routing was random. */
export interface Outcome {
  routed: boolean;
  queues?: string[];
  /** Present if `queues` is truncated. */
  queue_count?: number;
  /** The nodes whose clean MQTT sessions have got it, if any. */
  mqtt_nodes?: string[];
}

export async function publish({ vhost, exchange, routingKey, properties, payload }: Draft): Promise<Outcome> {
  return request(["exchanges", vhost, exchange || "amq.default", "publish"], {
    method: "POST",
    body: { properties, routing_key: routingKey, payload: await base64(payload), payload_encoding: "base64" },
  });
}

function base64(payload: Blob): Promise<string> {
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    // The result is a URL like `data:text/plain;base64,aGk=`.
    reader.onload = () => resolve(String(reader.result).split(",")[1] ?? "");
    reader.onerror = () => reject(reader.error);
    reader.readAsDataURL(payload);
  });
}
