/** Detects the format of a message body, and renders it as JSON, text or a hex dump. */
import { isNumber } from "../api/json";
import type { Message } from "../api/messages";

export interface FormattedPayload {
  kind: "JSON" | "text" | "hex";
  text: string;
  /** The beginning, for one line. */
  preview: string;
}

const TOKEN = /"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g;
/** Control characters other than tab and line breaks, and those that reverse the direction of text. */
const UNPRINTABLE = /[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/g;
/** Valid UTF-8 with a larger share of them is binary data, such as Protobuf. */
const UNPRINTABLE_SHARE_MAX = 0.2;
const BYTES_PER_LINE = 16;
const PREVIEW_CHARS = 120;

export function formatPayload({ payload, payload_encoding, amqp10 }: Pick<Message, "payload" | "payload_encoding" | "amqp10">): FormattedPayload {
  if (amqp10?.body !== undefined) return formatPayload({ payload: amqp10.body, payload_encoding: "string" });
  if (payload_encoding === "base64") return asHex(Uint8Array.from(atob(payload), (char) => char.charCodeAt(0)));
  if (isBinary(payload)) return asHex(new TextEncoder().encode(payload));
  const preview = escapeUnprintable(payload.slice(0, PREVIEW_CHARS));
  return isObject(payload)
    ? { kind: "JSON", text: escapeUnprintable(indentJson(payload)), preview }
    : { kind: "text", text: escapeUnprintable(payload), preview };
}

/** Those of an AMQP 1.0 message are as its publisher set them, in place of the binary header that stores them. */
export function propertiesOf<M extends Pick<Message, "properties" | "amqp10">>({ properties, amqp10 }: M): M["properties"] {
  if (amqp10 === undefined) return properties;
  const { "x-amqp10": _original, ...headers } = properties.headers ?? {};
  return { ...properties, ...amqp10.properties, headers };
}

export type Properties = Message["properties"];

/** Empty if the publisher gave it none. AMQP 1.0 allows a number. */
export function idOf({ message_id, correlation_id }: Properties): string {
  return String([message_id, correlation_id].find((id) => isNumber(id) || (typeof id === "string" && id !== "")) ?? "");
}

/** The last death in `x-death`. A publisher can put anything there. `atMs` is that of the first of `count` such deaths. */
export function deathOf({ headers }: Properties): { reason: string; queue: string; count: number; atMs: number | null } | null {
  const deaths = headers?.["x-death"];
  const { reason, queue, count, time } = (Array.isArray(deaths) && deaths[0]) || {};
  if (typeof reason !== "string" || typeof queue !== "string") return null;
  return { reason, queue, count: typeof count === "number" ? count : 1, atMs: typeof time === "number" ? 1000 * time : null };
}

/** Writes `\x1b` or `\u202e` where a browser would draw an empty box, or nothing. */
export function escapeUnprintable(text: string): string {
  return text.replace(UNPRINTABLE, (char) => {
    const code = char.charCodeAt(0);
    return code < 0x100 ? `\\x${hex(code, 2)}` : `\\u${hex(code, 4)}`;
  });
}

function isBinary(text: string): boolean {
  return text.includes("\0") || (text.match(UNPRINTABLE)?.length ?? 0) > UNPRINTABLE_SHARE_MAX * text.length;
}

function isObject(text: string): boolean {
  if (!/^\s*[{[]/.test(text)) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Not JSON.stringify, which would round large numbers and drop duplicate keys. */
function indentJson(json: string): string {
  let depth = 0;
  let text = "";
  const tokens = json.match(TOKEN) ?? [];
  const line = () => `\n${"  ".repeat(depth)}`;
  tokens.forEach((token, i) => {
    if (token === "{" || token === "[") {
      const isEmpty = /^[}\]]$/.test(tokens[i + 1] ?? "");
      depth += 1;
      text += token + (isEmpty ? "" : line());
    } else if (token === "}" || token === "]") {
      depth -= 1;
      text += (/^[{[]$/.test(tokens[i - 1] ?? "") ? "" : line()) + token;
    } else {
      text += { ",": `,${line()}`, ":": ": " }[token] ?? token;
    }
  });
  return text;
}

/** Offset, hex values and ASCII, like `hexdump -C`. */
function asHex(bytes: Uint8Array): FormattedPayload {
  const valuesAt = (at: number) => [...bytes.subarray(at, at + BYTES_PER_LINE)].map((byte) => hex(byte, 2)).join(" ");
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += BYTES_PER_LINE) {
    const ascii = String.fromCharCode(...bytes.subarray(at, at + BYTES_PER_LINE)).replace(/[^ -~]/g, ".");
    lines.push(`${hex(at, 6)}  ${valuesAt(at).padEnd(3 * BYTES_PER_LINE)} ${ascii}`);
  }
  return { kind: "hex", text: lines.join("\n"), preview: valuesAt(0) + (lines.length > 1 ? " …" : "") };
}

function hex(value: number, digits: number): string {
  return value.toString(16).padStart(digits, "0");
}
