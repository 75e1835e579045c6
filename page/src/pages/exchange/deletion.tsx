/** Deletes an exchange. The confirmation names it in full, and the auto-delete exchanges that go with it. */
import { autoDeletedWith } from "../../api/auto-delete";
import { deleteExchange, loadExchangeTag, type Exchange } from "../../api/exchanges";
import { ActionButton } from "../../components/action-button";
import { confirmUnbinding } from "../../components/bindings/confirm-unbinding";
import { t } from "../../i18n";
import { linkTo } from "../../state/router";

export function ExchangeDeletion({ exchange: { vhost, name } }: { exchange: Exchange }) {
  const texts = t.value.exchanges.delete;

  async function remove() {
    const etag = await loadExchangeTag(vhost, name);
    const question = { text: texts.question(name, vhost), action: texts.name };
    if (!await confirmUnbinding(question, () => autoDeletedWith(vhost, [{ kind: "exchange", name }]))) return false;
    await deleteExchange(vhost, name, etag);
    location.hash = linkTo(["exchanges"]);
    return texts.done(name);
  }

  return (
    <section class="card danger-zone" aria-labelledby="danger">
      <h2 id="danger">{t.value.danger.title}</h2>
      <div class="row">
        <ActionButton name="delete-exchange" class="danger" action={texts.name} onAct={remove} />
        <span class="hint">{texts.about}</span>
      </div>
    </section>
  );
}
