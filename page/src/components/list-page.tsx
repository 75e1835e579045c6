/** The frame of every list: title, search, export and pager. */
import type { ComponentChildren } from "preact";
import type { Filters, List, ListPage as Page } from "../api/lists";
import { route } from "../state/router";
import { useLive, type Live } from "../hooks/live";
import { t } from "../i18n";
import { count } from "../i18n/format";
import { Export } from "./export";
import { LoadStatus } from "./load-status";
import { Pager } from "./pager";
import { Search } from "./search";

/** The page of a list that the URL's query selects. */
export function useList<Row>(list: List<Row>, defaults: Filters = {}): Live<Page<Row>> {
  const query = { ...defaults, ...route.value.query };
  return useLive((signal) => list.page(query, signal), JSON.stringify([list.name, query]));
}

interface Props<Row> {
  title: string;
  /** A description below the title. */
  about?: string;
  list: List<Row>;
  live: Live<Page<Row>>;
  /** The label of the search. */
  search: string;
  /** Shown beside the search. */
  toolbar?: ComponentChildren;
  /** Shown between the search and the rows. */
  above?: ComponentChildren;
  /** The rows. */
  children: (rows: readonly Row[]) => ComponentChildren;
}

export function ListPage<Row>({ title, about, list, live, search, toolbar, above, children }: Props<Row>) {
  const page = live.value;
  return (
    <>
      <h1>{title}</h1>
      {about !== undefined && <p class="hint">{about}</p>}
      <LoadStatus of={live} />
      <div class="row">
        <Search name="name" label={search} isFirst />
        {page !== null && <span role="status">{t.value.found(count(page.filtered_count), count(page.total_count))}</span>}
        {toolbar}
        <Export name={list.name} load={(format) => list.file(route.value.query, format)} />
      </div>
      {above}
      {page !== null && children(page.items)}
      {page !== null && page.page_count > 1 && <Pager page={page.page} pages={page.page_count} />}
    </>
  );
}
