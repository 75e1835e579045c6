/** Deletes an exchange, after a confirmation. */
import { deleteExchange, type Exchange } from "../../api/exchanges";
import { ActionButton } from "../../components/action-button";
import { confirm } from "../../components/confirm-dialog";
import { t } from "../../i18n";
import { linkTo } from "../../state/router";

export function ExchangeDeletion({ exchange }: { exchange: Exchange }) {
  const texts = t.value.exchanges.delete;
  const { vhost, name } = exchange;

  async function remove() {
    if (!await confirm({ text: texts.question(name), action: texts.name })) return false;
    await deleteExchange(vhost, name);
    location.hash = linkTo(["exchanges"]);
    return true;
  }

  return (
    <section class="card danger-zone" aria-labelledby="danger">
      <h2 id="danger">{t.value.danger.title}</h2>
      <div class="row">
        <ActionButton class="danger" action={texts.name} onAct={remove} />
        <span class="hint">{texts.about}</span>
      </div>
    </section>
  );
}
