/** Detects the format of a message body, and renders it as JSON, text or a hex dump. */
import type { Message } from "../../api/messages";

export interface FormattedPayload {
  kind: "JSON" | "text" | "hex";
  text: string;
}

const TOKEN = /"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g;
const BYTES_PER_LINE = 16;

export function formatPayload(message: Pick<Message, "payload" | "payload_encoding">): FormattedPayload {
  if (message.payload_encoding === "base64") {
    return { kind: "hex", text: hexDump(atob(message.payload)) };
  }
  return isObject(message.payload)
    ? { kind: "JSON", text: indentJson(message.payload) }
    : { kind: "text", text: message.payload };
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
function hexDump(bytes: string): string {
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += BYTES_PER_LINE) {
    const some = bytes.slice(at, at + BYTES_PER_LINE);
    const values = [...some].map((byte) => byte.charCodeAt(0).toString(16).padStart(2, "0")).join(" ");
    lines.push(`${at.toString(16).padStart(6, "0")}  ${values.padEnd(3 * BYTES_PER_LINE)} ${some.replace(/[^ -~]/g, ".")}`);
  }
  return lines.join("\n");
}
