/** What an exchange is, in a few words: its type, what is special about it, and its arguments. */
import type { Exchange } from "../../api/exchanges";
import { t } from "../../i18n";
import { marksOf } from "../exchanges/table";
import { TYPES } from "../exchanges/types";

export function About({ exchange }: { exchange: Exchange }) {
  const texts = t.value.exchanges;
  const type = TYPES.find((each) => each === exchange.type);
  const given = Object.entries(exchange.arguments).map(([name, value]) => `${name}: ${typeof value === "string" ? value : JSON.stringify(value)}`);
  const about = exchange.name === "" ? texts.ofDefault : type !== undefined && texts.types[type];
  return (
    <p class="about">
      <strong>{[exchange.type, ...marksOf(exchange), ...given].join(", ")}</strong> <span class="hint">{about}</span>
    </p>
  );
}
