/** Dry runs: which settings a change would alter, what overrides the rest, and what it would drop or switch off. */
import { ApiError, request, type RequestOptions } from "./client";

export interface Warning {
  /** Such as "queue". */
  kind: string;
  vhost: string;
  name: string;
  /** Such as "locks_out". */
  effect: string;
  reason: string;
}

/** Queues, or exchanges, to which the same happens. */
export interface Group {
  kind: "queue" | "exchange";
  vhost: string;
  names: string[];
}

export interface SettingsChange extends Group {
  /** null: it is not set. */
  settings: { key: string; before: unknown; after: unknown }[];
}

/** What a hidden policy needs in order to apply. */
export interface PolicyFix {
  priority: number;
  "apply-to": string;
  definition: Record<string, unknown>;
}

export interface Override extends Group {
  reason: string;
  /** It introduces the commands, or says what else to do. */
  remedy: string;
  commands: string[];
  instead: PolicyFix | null;
}

/** An import leaves out what is empty. */
export interface Effects {
  warnings?: Warning[];
  changed?: SettingsChange[];
  overridden?: Override[];
}

/** The effects of a request, which is not made. */
export function dryRun(path: readonly string[], options: RequestOptions): Promise<Effects> {
  return request(["dry-run", ...path], options);
}

/** A request that is yet to be made, and its dry run. */
export interface Write {
  preview: () => Promise<Effects>;
  make: () => Promise<void>;
}

export function writeOf(path: readonly string[], options: RequestOptions): Write {
  return { preview: () => dryRun(path, options).catch(inPlainWords), make: () => request<void>(path, options).catch(inPlainWords) };
}

/** The reason for an invalid policy is RabbitMQ's, with Erlang terms. The texts of its fields are for people. */
function inPlainWords(error: unknown): never {
  if (!(error instanceof ApiError) || Object.keys(error.fields).length === 0) throw error;
  throw new ApiError(400, Object.entries(error.fields).map(([name, text]) => `${name}: ${text}`).join("; "), error.fields);
}
