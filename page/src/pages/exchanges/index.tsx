/** All exchanges. The node searches, sorts and cuts the list into pages. */
import { EXCHANGES } from "../../api/exchanges";
import { ListPage, useList } from "../../components/list-page";
import { to } from "../../state/router";
import { t } from "../../i18n";
import { NewExchange } from "./new";
import { ExchangesTable } from "./table";

export function ExchangesPage() {
  return (
    <ListPage
      title={t.value.pages.exchanges}
      list={EXCHANGES}
      live={useList(EXCHANGES)}
      search={t.value.exchanges.search}
      beside={<a href={to(["exchanges", "/"])}>{t.value.topology.link}</a>}
      above={<NewExchange />}
    >
      {(exchanges) => <ExchangesTable exchanges={exchanges} />}
    </ListPage>
  );
}
