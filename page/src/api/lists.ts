/** Lists that the node filters, sorts and paginates. */
import { ApiError, fetchResponse, request } from "./client";

export interface ListPage<Row> {
  items: Row[];
  page: number;
  page_count: number;
  filtered_count: number;
  total_count: number;
}

/** Taken from the URL, so not validated. */
export type Filters = Readonly<Record<string, string>>;
export const FORMATS = ["csv", "json"] as const;
export type Format = (typeof FORMATS)[number];

export interface List<Row> {
  name: string;
  /** One page of what matches. */
  page: (filters: Filters, signal: AbortSignal) => Promise<ListPage<Row>>;
  /** All that matches. */
  file: (filters: Filters, format: Format) => Promise<Blob>;
}

const PAGE_SIZE = 50;

type Query = Readonly<Record<string, string | undefined>>;

/** `name` is the list's path in the API, below `parent`. Without `columns`, all are loaded. The search is in all that a row names. */
export function listOf<Row>(name: string, columns: readonly string[] = [], parent: readonly string[] = []): List<Row> {
  return listAt(name, columns, (filters) => ({ path: [...parent, name], search: { search: filters["name"] } }));
}

/** A list whose search is only in the names. The filter `vhost` narrows it to a virtual host. */
export function listByName<Row>(name: string, columns: readonly string[]): List<Row> {
  return listAt(name, columns, ({ name: text, vhost }) => ({ path: vhost ? [name, vhost] : [name], search: { name: text?.trim() } }));
}

function listAt<Row>(name: string, columns: readonly string[], locate: (filters: Filters) => { path: string[]; search: Query }): List<Row> {
  function requestFor(filters: Filters): [path: string[], query: Query] {
    const { path, search } = locate(filters);
    const { only, sort, reverse } = filters;
    return [path, { ...search, only, sort, sort_reverse: reverse, columns: columns.join() }];
  }
  async function page(filters: Filters, signal: AbortSignal): Promise<ListPage<Row>> {
    const [path, filtering] = requestFor(filters);
    const query = { ...filtering, page_size: PAGE_SIZE };
    const { page = "1" } = filters;
    try {
      return await request(path, { query: { ...query, page }, signal });
    } catch (error) {
      // The list has shrunk, or the URL was edited.
      if (error instanceof ApiError && error.status === 400 && page !== "1") {
        return request(path, { query: { ...query, page: 1 }, signal });
      }
      throw error;
    }
  }
  return { name, page, file: (filters, format) => loadFile(...requestFor(filters), format) };
}

/** All rows of a list that match, as a file. */
export async function loadFile(path: readonly string[], query: Query, format: Format): Promise<Blob> {
  const file = await (await fetchResponse(path, { query: { ...query, format } })).blob();
  // The byte order mark tells spreadsheets that the file is UTF-8.
  return format === "csv" ? new Blob(["\ufeff", file], { type: file.type }) : file;
}
