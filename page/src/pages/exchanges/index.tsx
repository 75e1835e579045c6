/** The list of exchanges. */
import { EXCHANGES } from "../../api/exchanges";
import { ListPage, useList } from "../../components/list-page";
import { linkTo } from "../../state/router";
import { t } from "../../i18n";
import { NewExchange } from "./new";
import { ExchangesTable } from "./table";
import { useAccess } from "../../hooks/access";

export function ExchangesPage() {
  const vhosts = useAccess().vhosts();
  const vhost = vhosts.includes("/") ? "/" : vhosts[0];
  return (
    <ListPage
      title={t.value.pages.exchanges}
      list={EXCHANGES}
      live={useList(EXCHANGES)}
      search={t.value.exchanges.search}
      toolbar={vhost !== undefined && <a href={linkTo(["exchanges", vhost])}>{t.value.topology.link}</a>}
      above={<NewExchange />}
    >
      {(exchanges) => <ExchangesTable exchanges={exchanges} />}
    </ListPage>
  );
}
