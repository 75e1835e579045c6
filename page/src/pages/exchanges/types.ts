/** Which types of exchanges there are, and which arguments each one takes. */

export const TYPES = [
  "direct", "fanout", "topic", "headers", "x-consistent-hash", "x-delayed-message", "x-modulus-hash", "x-random", "x-rtopic",
] as const;
export type ExchangeType = (typeof TYPES)[number];

/** Properties of messages that x-consistent-hash can use. */
const HASHED = ["message_id", "correlation_id", "timestamp"];

export interface Argument {
  name: "alternate-exchange" | "x-delayed-type" | "hash-header" | "hash-property";
  /** The allowed values, of which "" sets nothing. Absent: any string. */
  choices?: readonly string[];
}

const ALTERNATE: Argument = { name: "alternate-exchange" };
const OWN: { [type in ExchangeType]?: Argument[] } = {
  "x-consistent-hash": [{ name: "hash-header" }, { name: "hash-property", choices: ["", ...HASHED] }],
  "x-delayed-message": [{ name: "x-delayed-type", choices: TYPES.filter((type) => type !== "x-delayed-message") }],
};

export function argumentsOf(type: ExchangeType): Argument[] {
  return [...(OWN[type] ?? []), ALTERNATE];
}
