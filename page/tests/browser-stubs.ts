/** Stubs for the browser globals that modules use at import time. */
import { setFlagsFromString } from "node:v8";

// Node 20 gives a reviver the source of a number only with this flag.
if (!("rawJSON" in JSON)) setFlagsFromString("--harmony-json-parse-with-source");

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
