/** JSON without rounding. A header or an argument may have 64 bits, and a number of JavaScript holds only 53. */

declare global {
  interface JSON {
    rawJSON(text: string): unknown;
  }
}

const INTEGER = /^-?\d+$/;
/** Without such a run of digits, a text needs no reviver, which is slow. */
const LONG_DIGITS = /[^.\d]\d{16}|^\d{16}/;

/** An integer that a number would round. `String` and `JSON.stringify` give its digits, and only arithmetic rounds. */
export class LongInteger {
  constructor(readonly digits: string) {}

  toString(): string {
    return this.digits;
  }

  toJSON(): unknown {
    return JSON.rawJSON(this.digits);
  }

  valueOf(): number {
    return Number(this.digits);
  }
}

/** Like `JSON.parse`, for all that the node sends or is to get. */
export function parseJson(text: string): unknown {
  return LONG_DIGITS.test(text) ? JSON.parse(text, keepDigits) : JSON.parse(text);
}

export function isNumber(value: unknown): value is number | LongInteger {
  return typeof value === "number" || value instanceof LongInteger;
}

function keepDigits(_name: string, value: unknown, context?: { source?: string }): unknown {
  const source = context?.source ?? "";
  return INTEGER.test(source) && !Number.isSafeInteger(value) ? new LongInteger(source) : value;
}
