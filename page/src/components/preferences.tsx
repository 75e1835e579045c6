/** The choice of language, colours and times. */
import { CLOCKS, clock, type Clock } from "../state/time-format";
import { THEMES, theme, type Theme } from "../state/theme";
import { choose, language, LANGUAGES, t } from "../i18n";

export function Looks() {
  return (
    <div class="looks">
      <select aria-label={t.value.language} value={language.value} onChange={(e) => choose(e.currentTarget.value)}>
        {Object.entries(LANGUAGES).map(([name, texts]) => <option key={name} value={name}>{texts.name}</option>)}
      </select>
      <select
        aria-label={t.value.theme}
        value={theme.value}
        onChange={(e) => { theme.value = e.currentTarget.value as Theme; }}
      >
        {THEMES.map((each) => <option key={each} value={each}>{t.value.themes[each]}</option>)}
      </select>
      <select
        aria-label={t.value.clock}
        value={clock.value}
        onChange={(e) => { clock.value = e.currentTarget.value as Clock; }}
      >
        {CLOCKS.map((each) => <option key={each} value={each}>{t.value.clocks[each]}</option>)}
      </select>
    </div>
  );
}
