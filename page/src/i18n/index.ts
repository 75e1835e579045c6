/** The texts of the page in the reader's language. A new language is a file like ko.ts, and a line here. */
import { computed, effect, signal } from "@preact/signals";
import { en, type Texts } from "./en";
import { ko } from "./ko";

export const LANGUAGES = { en, ko } satisfies Record<string, Texts>;
export type Language = keyof typeof LANGUAGES;

const KEY = "warren.language";

function isLanguage(name: string | null | undefined): name is Language {
  return name != null && Object.hasOwn(LANGUAGES, name);
}

function first(): Language {
  const wanted = [localStorage.getItem(KEY), ...navigator.languages.map((each) => each.split("-")[0])];
  return wanted.find(isLanguage) ?? "en";
}

export const language = signal<Language>(first());
export const t = computed<Texts>(() => LANGUAGES[language.value]);

effect(() => {
  document.documentElement.lang = language.value;
});

export function choose(name: string): void {
  if (isLanguage(name)) {
    localStorage.setItem(KEY, name);
    language.value = name;
  }
}
