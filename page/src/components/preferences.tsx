/** The choice of language, colours and times. */
import { TIME_FORMATS, timeFormat, type TimeFormat } from "../state/time-format";
import { THEMES, theme, type Theme } from "../state/theme";
import { setLanguage, language, LANGUAGES, t } from "../i18n";

export function Preferences() {
  return (
    <div class="preferences">
      <select aria-label={t.value.language} value={language.value} onChange={(e) => setLanguage(e.currentTarget.value)}>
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
        aria-label={t.value.timeFormat}
        value={timeFormat.value}
        onChange={(e) => { timeFormat.value = e.currentTarget.value as TimeFormat; }}
      >
        {TIME_FORMATS.map((each) => <option key={each} value={each}>{t.value.timeFormats[each]}</option>)}
      </select>
    </div>
  );
}
