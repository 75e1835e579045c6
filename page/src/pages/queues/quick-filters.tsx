/** Buttons that narrow the list of queues. The node applies them to all queues, not to the page in view. */
import { t } from "../../i18n";
import { route, setQuery } from "../../state/router";

const FILTERS = ["growing", "losing", "no_consumer", "stream", "mqtt", "not_mqtt"] as const;
type Filter = (typeof FILTERS)[number];
const OPPOSITES: Partial<Record<Filter, Filter>> = { mqtt: "not_mqtt", not_mqtt: "mqtt" };

export function QuickFilters({ hasMqtt }: { hasMqtt: boolean }) {
  const texts = t.value.queues.filters;
  const active = route.value.query.only?.split(",") ?? [];

  function toggle(filter: Filter) {
    const only = FILTERS.filter((each) => (each === filter ? !active.includes(each) : active.includes(each) && each !== OPPOSITES[filter]));
    setQuery({ only: only.join(), page: "" });
  }

  return (
    <div class="chips" role="group" aria-label={texts.name}>
      {FILTERS.filter((filter) => hasMqtt || !(filter in OPPOSITES) || active.includes(filter)).map((filter) => (
        <button key={filter} type="button" aria-pressed={active.includes(filter)} onClick={() => toggle(filter)}>{texts[filter]}</button>
      ))}
    </div>
  );
}
