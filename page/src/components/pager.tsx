/** Previous and next page of a list. */
import { setQuery } from "../state/router";
import { t } from "../i18n";
import { count } from "../i18n/format";

export function Pager({ page, pages }: { page: number; pages: number }) {
  const texts = t.value.pager;
  return (
    <nav class="row" aria-label={texts.name}>
      <button type="button" disabled={page <= 1} onClick={() => setQuery({ page: String(page - 1) })}>{texts.before}</button>
      <span>{texts.page(count(page), count(pages))}</span>
      <button type="button" disabled={page >= pages} onClick={() => setQuery({ page: String(page + 1) })}>{texts.after}</button>
    </nav>
  );
}
