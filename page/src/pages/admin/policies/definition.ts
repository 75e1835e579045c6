/** Between the fields of a form and a policy's definition, or a queue's arguments. No value changes its type on the way. */
import { parseJson } from "../../../api/json";
import { numberOrText } from "../../../api/limits";
import { invalidFields, type Values } from "../../../hooks/form";
import { t } from "../../../i18n";
import { SETTINGS, type Setting } from "./settings";

export type Definition = Readonly<Record<string, unknown>>;

/** The default exchange has no name, and an empty field is one that is not set. */
const DEFAULT_EXCHANGE = "amq.default";
/** An input would drop or hide these. */
const UNTYPEABLE = /^$|^\s|\s$|[\x00-\x1f]/;

/** The names of the fields in a row for a key that is no `Setting`. */
export function otherFields(row: number): { key: string; value: string } {
  return { key: `other-key-${row}`, value: `other-value-${row}` };
}

/**
 * What the fields say. A setting whose field still shows its value in `before` keeps exactly that value.
 *
 * @param prefix before each setting's key, in the names of the fields and in the result.
 */
export function definitionOf(values: Values, before: Definition = {}, prefix = ""): Definition {
  const definition = new Map<string, unknown>();
  for (const setting of SETTINGS) {
    const name = prefix + setting.key;
    const text = values[name] ?? "";
    if (text !== "") definition.set(name, text === toFieldText(setting, before[name]) ? before[name] : valueOf(setting, text));
  }
  const texts = t.value.admin.policies.others;
  for (let row = 0; otherFields(row).key in values; row++) {
    const fields = otherFields(row);
    const key = values[fields.key]!;
    const text = values[fields.value]!;
    if (key === "" && text === "") continue;
    if (key === "") throw invalidFields({ [fields.key]: texts.noKey });
    if (text === "") throw invalidFields({ [fields.value]: texts.noValue(key) });
    if (definition.has(key)) throw invalidFields({ [fields.key]: texts.twice(key) });
    definition.set(key, jsonOrText(text));
  }
  return Object.fromEntries(definition);
}

export function toFieldText({ kind }: Setting, value: unknown): string {
  if (value === undefined) return "";
  if (kind === "boolean") return String(/^(true|1)$/i.test(String(value)));
  if (kind === "exchange" && value === "") return DEFAULT_EXCHANGE;
  return typeof value === "string" && !UNTYPEABLE.test(value) && !value.startsWith('"') ? value : JSON.stringify(value);
}

/** A text is in quotes only where it would be taken for something else. */
export function toOtherText(value: unknown): string {
  return typeof value === "string" && !UNTYPEABLE.test(value) && jsonOrText(value) === value ? value : JSON.stringify(value);
}

function valueOf({ kind }: Setting, text: string): unknown {
  if (kind === "boolean") return text === "true";
  if (kind === "exchange" && text === DEFAULT_EXCHANGE) return "";
  if (["count", "bytes", "ms"].includes(kind)) return /^-?[1-9]\d*$/.test(text) ? parseJson(text) : numberOrText(text);
  return text.startsWith('"') ? jsonOrText(text) : text;
}

function jsonOrText(text: string): unknown {
  try {
    return parseJson(text);
  } catch {
    return text;
  }
}
