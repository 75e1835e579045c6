/** Parses the publish form into headers and properties. */
import { parseJson } from "../../api/json";
import { t } from "../../i18n";

/** The string properties. */
export const STRING_PROPERTIES = [
  "content_type", "content_encoding", "correlation_id", "reply_to", "message_id", "type", "app_id", "expiration",
] as const;

/** One header per line, like `customer=anna`. A JSON value, such as 5 or true, keeps its type. Throws for any other line. */
export function parseHeaders(lines: string): Record<string, unknown> {
  const texts = t.value.publish;
  const headers = new Map<string, unknown>();
  for (const line of lines.split("\n").map((each) => each.trim()).filter((each) => each !== "")) {
    const [name = "", value] = line.split(/=(.*)/s).map((part) => part.trim());
    // A colon and a space are HTTP's form, whose value may have an equals sign.
    if (value === undefined || name === "" || name.includes(": ")) throw new Error(texts.badHeader(line));
    if (headers.has(name)) throw new Error(texts.repeatedHeader(name));
    headers.set(name, valueOf(value));
  }
  return Object.fromEntries(headers);
}

/** The properties of a message. What is empty is left out. */
export function propertiesOf(form: FormData): Record<string, unknown> {
  const text = (name: string) => String(form.get(name) ?? "");
  const texts = STRING_PROPERTIES.map((name) => [name, text(name)]).filter(([, value]) => value !== "");
  const headers = parseHeaders(text("headers"));
  return {
    ...Object.fromEntries(texts),
    delivery_mode: form.get("persistent") === null ? 1 : 2,
    ...(text("priority") === "" ? {} : { priority: Number(text("priority")) }),
    ...(Object.keys(headers).length === 0 ? {} : { headers }),
  };
}

function valueOf(text: string): unknown {
  try {
    const value = parseJson(text);
    // Such as 1.10 or 1e3, which would not arrive as it was typed.
    return typeof value === "number" && String(value) !== text ? text : value;
  } catch {
    return text;
  }
}
