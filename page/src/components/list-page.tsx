/** What all pages with a long list have: the search above it, its files, and the way to its other pages. */
import type { ComponentChildren } from "preact";
import type { List, ListPage as Found } from "../api/lists";
import { address } from "../state/router";
import { useLive, type Live } from "../state/live";
import { t } from "../i18n";
import { count } from "../i18n/format";
import { Export } from "./export";
import { Freshness } from "./load-status";
import { Pager } from "./pager";
import { Search } from "./search";

/** The page of a list that the address names. */
export function useList<Row>(list: List<Row>): Live<Found<Row>> {
  const { query } = address.value;
  return useLive((signal) => list.page(query, signal), JSON.stringify([list.name, query]));
}

interface Props<Row> {
  title: string;
  /** What is worth knowing of all rows. */
  about?: string;
  list: List<Row>;
  live: Live<Found<Row>>;
  /** The label of the search. */
  search: string;
  /** Stands beside the search. */
  beside?: ComponentChildren;
  /** Stands between the search and the rows. */
  above?: ComponentChildren;
  /** The rows. */
  children: (rows: readonly Row[]) => ComponentChildren;
}

export function ListPage<Row>({ title, about, list, live, search, beside, above, children }: Props<Row>) {
  const found = live.value;
  return (
    <>
      <h1>{title}</h1>
      {about !== undefined && <p class="hint">{about}</p>}
      <Freshness of={live} />
      <div class="row">
        <Search name="name" label={search} isFirst />
        {found !== null && <span role="status">{t.value.found(count(found.filtered_count), count(found.total_count))}</span>}
        {beside}
        <Export name={list.name} load={(format) => list.file(address.value.query, format)} />
      </div>
      {above}
      {found !== null && children(found.items)}
      {found !== null && found.page_count > 1 && <Pager page={found.page} pages={found.page_count} />}
    </>
  );
}
