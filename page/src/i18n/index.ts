/** The texts in the user's language. To add a language, copy ko.ts and list it here. */
import { computed, effect, signal } from "@preact/signals";
import { en, type Texts } from "./en";
import { ko } from "./ko";

export const LANGUAGES = { en, ko } satisfies Record<string, Texts>;
export type Language = keyof typeof LANGUAGES;

const KEY = "warren.language";

function isLanguage(name: string | null | undefined): name is Language {
  return name != null && Object.hasOwn(LANGUAGES, name);
}

function initialLanguage(): Language {
  const preferred = [localStorage.getItem(KEY), ...navigator.languages.map((each) => each.split("-")[0])];
  return preferred.find(isLanguage) ?? "en";
}

export const language = signal<Language>(initialLanguage());
export const t = computed<Texts>(() => LANGUAGES[language.value]);

effect(() => {
  document.documentElement.lang = language.value;
});

export function setLanguage(name: string): void {
  if (isLanguage(name)) {
    localStorage.setItem(KEY, name);
    language.value = name;
  }
}
