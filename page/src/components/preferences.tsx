/** Language, theme and time format. */
import { language, LANGUAGES, setLanguage, t } from "../i18n";
import { THEMES, theme, type Theme } from "../state/theme";
import { TIME_FORMATS, timeFormat, type TimeFormat } from "../state/time-format";

export function Preferences() {
  return (
    <div class="preferences">
      <label>
        {t.value.language}
        <select value={language.value} onChange={(e) => setLanguage(e.currentTarget.value)}>
          {Object.entries(LANGUAGES).map(([name, texts]) => <option key={name} value={name}>{texts.name}</option>)}
        </select>
      </label>
      <label>
        {t.value.theme}
        <select value={theme.value} onChange={(e) => { theme.value = e.currentTarget.value as Theme; }}>
          {THEMES.map((each) => <option key={each} value={each}>{t.value.themes[each]}</option>)}
        </select>
      </label>
      <label>
        {t.value.timeFormat}
        <select value={timeFormat.value} onChange={(e) => { timeFormat.value = e.currentTarget.value as TimeFormat; }}>
          {TIME_FORMATS.map((each) => <option key={each} value={each}>{t.value.timeFormats[each]}</option>)}
        </select>
      </label>
    </div>
  );
}
