// Two pages of examples/chat in Chromium: chat.mjs CHROMIUM URL URL. Playwright is that of page/.
import { createRequire } from "node:module";

const { chromium } = createRequire(new URL("../../page/", import.meta.url))("playwright-core");
const [executablePath, ...urls] = process.argv.slice(2);
const args = ["--disable-background-networking", "--disable-component-update", "--disable-sync"];
const browser = await chromium.launch({ executablePath, args });
try {
  const pages = [await browser.newPage(), await browser.newPage()];
  for (const page of pages) {
    await page.goto(urls.shift());
    await page.getByText("connected").waitFor();
  }
  await pages[0].getByLabel("Message").fill("<b>Grüße</b> to all");
  await pages[0].getByRole("button").click();
  for (const page of pages) {
    for (const line of ["<b>Grüße</b> to all", "words: 3"]) await page.getByText(line).waitFor();
  }
} finally {
  await browser.close();
}
