/** A user's tags as checkboxes. */
import { TAGS } from "../../../api/users";
import { t } from "../../../i18n";

const PREFIX = "tag ";

/** `isTitled`: render a legend, since no heading precedes it. */
export function Tags({ of, isTitled = false }: { of: readonly string[]; isTitled?: boolean }) {
  const texts = t.value.admin.users;
  const others = of.filter((tag) => !TAGS.some((known) => known === tag));
  return (
    <fieldset class="tags" aria-label={texts.tags}>
      {isTitled && <legend>{texts.tags}</legend>}
      <p class="hint">{texts.tagsAbout}</p>
      {TAGS.map((tag) => (
        <label key={tag}>
          <input type="checkbox" name={PREFIX + tag} defaultChecked={of.includes(tag)} />
          <span><strong>{tag}</strong> {texts.tagNames[tag]}</span>
        </label>
      ))}
      {others.map((tag) => (
        <label key={tag}><input type="checkbox" name={PREFIX + tag} defaultChecked /><strong>{tag}</strong></label>
      ))}
    </fieldset>
  );
}

/** The tags that are ticked in a form. */
export function tagsIn(fields: Readonly<Record<string, string>>): string[] {
  return Object.keys(fields).filter((name) => name.startsWith(PREFIX)).map((name) => name.slice(PREFIX.length));
}
