/** The rules that choose messages for a whole timeline: list, add and end. */
import { DEFAULT } from "../../api/exchanges";
import { endRule, loadRules, putRule } from "../../api/trace";
import { Card } from "../../components/card";
import { LoadStatus } from "../../components/load-status";
import { VhostSelect } from "../../components/vhost-select";
import { t } from "../../i18n";
import { duration, timestamp } from "../../i18n/format";
import { useAccess } from "../../hooks/access";
import { formValues, useAction } from "../../hooks/action";
import { useLive } from "../../hooks/live";

const DURATIONS_S = [600, 3600, 86_400];

export function Rules() {
  const texts = t.value.trace.rules;
  const live = useLive(loadRules, "");
  const vhosts = useAccess().vhosts();
  const { error, state, run } = useAction();

  function add(event: SubmitEvent) {
    const { vhost = vhosts[0] ?? "", name = "", exchange = "", key = "", seconds } = formValues(event);
    const rule = { ...(exchange && { exchange: exchange === DEFAULT ? "" : exchange }), routing_key: key || "#", seconds: Number(seconds) };
    void run(() => putRule(vhost, name, rule).then(live.reload));
  }

  return (
    <Card title={texts.title}>
      <p class="hint">{texts.about}</p>
      <LoadStatus of={live} />
      <ul class="plain short">
        {live.value?.map((rule) => (
          <li key={JSON.stringify([rule.vhost, rule.name])}>
            <strong>{rule.name}{rule.vhost !== "/" && <small class="hint"> {rule.vhost}</small>}</strong>
            <button type="button" class="copy" aria-label={texts.endOf(rule.name)} onClick={() => run(() => endRule(rule).then(live.reload))}>{texts.end}</button>
            <p class="hint">{texts.describe(rule.exchange === null ? texts.any : rule.exchange || DEFAULT, rule.routing_key, rule.user, timestamp(rule.until_ms))}</p>
          </li>
        ))}
      </ul>
      {vhosts.length > 0 && (
        <form class="fields rule" onSubmit={add}>
          <label>{texts.name}<input name="name" required autocomplete="off" /></label>
          {vhosts.length > 1 && <VhostSelect label={t.value.queues.new.vhost} vhosts={vhosts} />}
          <label>{t.value.publish.exchange}<input name="exchange" placeholder={texts.any} autocomplete="off" /></label>
          <label>{t.value.publish.routingKey}<input name="key" placeholder="#" autocomplete="off" /></label>
          <label>{texts.lasts}<select name="seconds">{DURATIONS_S.map((each) => <option key={each} value={each}>{duration(1000 * each)}</option>)}</select></label>
          <button type="submit" disabled={state === "busy"}>{texts.add}</button>
        </form>
      )}
      <p role="alert" class="error">{error}</p>
    </Card>
  );
}
