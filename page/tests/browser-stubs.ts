/** Stubs for the browser globals that modules use at import time. */

const kept = new Map<string, string>();
const storage = {
  getItem: (name: string) => kept.get(name) ?? null,
  setItem: (name: string, value: string) => void kept.set(name, value),
  removeItem: (name: string) => void kept.delete(name),
};
const place = { hash: "", href: "http://n1/" };
const browser = {
  location: place,
  history: { replaceState: (_state: null, _title: string, hash: string) => void (place.hash = hash) },
  navigator: { languages: ["en"] },
  document: { documentElement: { dataset: {}, lang: "" }, addEventListener: () => undefined },
  localStorage: storage,
  sessionStorage: storage,
  addEventListener: () => undefined,
};
for (const [name, value] of Object.entries(browser)) {
  Object.defineProperty(globalThis, name, { value, configurable: true });
}
