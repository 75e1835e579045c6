/** The list of exchanges. */
import { EXCHANGES } from "../../api/exchanges";
import { ListPage, useList } from "../../components/list-page";
import { linkTo } from "../../state/router";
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
      toolbar={<a href={linkTo(["exchanges", "/"])}>{t.value.topology.link}</a>}
      above={<NewExchange />}
    >
      {(exchanges) => <ExchangesTable exchanges={exchanges} />}
    </ListPage>
  );
}
