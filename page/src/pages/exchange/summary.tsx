/** An exchange's type, flags and arguments in one line. */
import type { Exchange } from "../../api/exchanges";
import { t } from "../../i18n";
import { flagsOf } from "../exchanges/table";
import { TYPES } from "../exchanges/types";

export function Summary({ exchange }: { exchange: Exchange }) {
  const texts = t.value.exchanges;
  const type = TYPES.find((each) => each === exchange.type);
  const args = Object.entries(exchange.arguments)
    .filter(([name]) => name !== "alternate-exchange") // see `Neighbours`
    .map(([name, value]) => `${name}: ${typeof value === "string" ? value : JSON.stringify(value)}`);
  const about = exchange.name === "" ? texts.ofDefault : type !== undefined && texts.types[type];
  return (
    <p class="about">
      <strong>{[exchange.type, ...flagsOf(exchange), ...args].join(", ")}</strong> <span class="hint">{about}</span>
    </p>
  );
}
