/** The cluster's part in a switch between sites: its standbys, its retirement, or the primary that it follows. */
import { request } from "./client";

export interface Retirement {
  successor: string;
  since_ms: number;
  /** The successor began without the newest messages. */
  is_forced: boolean;
}

export interface Standby {
  name: string;
  instant_ms: number;
  age_ms: number;
  age_ms_max: number;
  is_too_old: boolean;
}

export interface Following {
  name: string;
  /** The one that holds the copy. */
  node: string;
  primary: string;
  state: "copying" | "following" | "stopped" | "promoting" | "unknown";
  /** null: there is no whole copy yet. */
  instant_ms: number | null;
  age_ms: number | null;
  is_too_old: boolean;
  /** Of the round that runs now. */
  copied_bytes: number;
  received_bytes: number;
  error: string;
}

export interface Site {
  predecessor: { instant_ms: number; promoted_ms: number; is_planned: boolean } | null;
  standbys: Standby[];
  has_replicas: boolean;
  /** Only a standby has it. */
  following?: Following | null;
}

export function loadSite(signal: AbortSignal): Promise<Site> {
  return request(["standby"], { signal });
}

export function forgetStandby(name: string): Promise<void> {
  return request(["standby", "standbys", name], { method: "DELETE" });
}
