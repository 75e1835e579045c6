/** The two lists of clients. */
import { Tabs } from "../../components/tabs";
import { t } from "../../i18n";
import { linkTo } from "../../state/router";

const LISTS = ["connections", "consumers"] as const;

export function ClientTabs({ current }: { current: (typeof LISTS)[number] }) {
  const texts = t.value.overview;
  return <Tabs label={t.value.consumers.clients} current={current} tabs={LISTS.map((id) => ({ id, name: texts[id], href: linkTo([id]) }))} />;
}
