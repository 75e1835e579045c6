// Runs stomp_js.js in Chromium, and prints its console. Playwright is that of page/.
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

const path = (relative) => fileURLToPath(new URL(relative, import.meta.url));
const { chromium } = createRequire(path("../../../page/"))("playwright-core");
const { CHROMIUM, NAME, PORTS, TLS_PORT } = process.env;

const site = createServer((_, response) => response.end()).listen(0, "127.0.0.1"); // gives the page an origin
await once(site, "listening");
const args = ["--disable-background-networking", "--disable-component-update", "--disable-sync"];
const browser = await chromium.launch({ executablePath: CHROMIUM, args });
try {
  const page = await browser.newPage({ ignoreHTTPSErrors: true }); // Chromium takes no CA from a file
  page.on("console", (message) => console[message.type() === "log" ? "log" : "error"](message.text()));
  page.on("pageerror", console.error);
  await page.goto(`http://127.0.0.1:${site.address().port}/`);
  await page.evaluate((variables) => void Object.assign(window, variables), { NAME, PORTS: PORTS.split(","), TLS_PORT });
  await page.addScriptTag({ path: path("../../../examples/node_modules/@stomp/stompjs/bundles/stomp.umd.js") });
  await page.addScriptTag({ path: path("stomp_js.js") });
  await page.evaluate(process.argv[2] === "load" ? "load()" : "play()");
} finally {
  await browser.close();
  site.close();
}
