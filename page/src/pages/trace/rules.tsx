/** The rules that choose messages for a whole timeline: list, add and end. */
import { DEFAULT } from "../../api/exchanges";
import { addRule, endRule, hasExchange, loadRules } from "../../api/trace";
import { ActionButton } from "../../components/action-button";
import { Card } from "../../components/card";
import { Form } from "../../components/form";
import { LoadStatus } from "../../components/load-status";
import { NameField } from "../../components/name-field";
import { Submit } from "../../components/submit";
import { VhostSelect } from "../../components/vhost-select";
import { t } from "../../i18n";
import { duration, timestamp } from "../../i18n/format";
import { useAccess } from "../../hooks/access";
import type { Values } from "../../hooks/form";
import { useLive } from "../../hooks/live";

const DURATIONS_S = [600, 3600, 86_400];

export function Rules() {
  const texts = t.value.trace.rules;
  const live = useLive(loadRules, "");
  const vhosts = useAccess().vhosts();

  async function add({ vhost = vhosts[0] ?? "", name = "", exchange = "", key = "", seconds }: Values) {
    // A rule for a misspelt exchange would follow nothing, which looks as if nothing were published.
    if (exchange !== "" && !await hasExchange(vhost, exchange)) throw new Error(texts.noExchange(exchange, vhost));
    const rule = { ...(exchange && { exchange: exchange === DEFAULT ? "" : exchange }), routing_key: key || "#", seconds: Number(seconds) };
    await addRule(vhost, name, rule);
    live.reload();
  }

  return (
    <Card title={texts.title}>
      <p class="hint">{texts.about}</p>
      <LoadStatus of={live} />
      <ul class="plain short">
        {live.value?.map((rule) => (
          <li key={JSON.stringify([rule.vhost, rule.name])}>
            <strong>{rule.name}{rule.vhost !== "/" && <small class="hint"> {rule.vhost}</small>}</strong>
            <span><ActionButton name="end-trace-rule" class="copy" action={texts.end} label={texts.endOf(rule.name)} onAct={() => endRule(rule).then(live.reload)} /></span>
            <p class="hint">{texts.describe(rule.exchange === null ? texts.any : rule.exchange || DEFAULT, rule.routing_key, rule.user, timestamp(rule.until_ms))}</p>
          </li>
        ))}
      </ul>
      {vhosts.length > 0 && (
        <Form name="new-trace-rule" class="fields rule" onSubmit={add}>
          <NameField label={texts.name} />
          {vhosts.length > 1 && <VhostSelect label={t.value.queues.new.vhost} vhosts={vhosts} />}
          <label>{t.value.publish.exchange}<input name="exchange" placeholder={texts.any} autocomplete="off" /></label>
          <label>{t.value.publish.routingKey}<input name="key" placeholder="#" autocomplete="off" /></label>
          <label>{texts.lasts}<select name="seconds">{DURATIONS_S.map((each) => <option key={each} value={each}>{duration(1000 * each)}</option>)}</select></label>
          <Submit action={texts.add} />
        </Form>
      )}
    </Card>
  );
}
