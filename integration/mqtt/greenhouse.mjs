// The page of examples/greenhouse in Chromium: greenhouse.mjs CHROMIUM URL SENSOR_PID. Playwright is that of page/.
import assert from "node:assert/strict";
import { createRequire } from "node:module";

const { chromium } = createRequire(new URL("../../page/", import.meta.url))("playwright-core");
const [executablePath, url, sensor] = process.argv.slice(2);
const args = ["--disable-background-networking", "--disable-component-update", "--disable-sync"];
const browser = await chromium.launch({ executablePath, args });
try {
  const page = await browser.newPage();
  const problems = [];
  page.on("console", (message) => message.type() === "error" && problems.push(message.text()));
  page.on("pageerror", (error) => problems.push(error.message));
  await page.goto(url);
  await page.getByRole("row", { name: "tomatoes online 31 open" }).waitFor();
  if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/greenhouse.png` });
  process.kill(Number(sensor), "SIGKILL");
  await page.getByRole("row", { name: "tomatoes offline 31 open" }).waitFor();
  await page.reload();
  await page.getByRole("row", { name: "tomatoes offline 31" }).waitFor();
  assert.deepEqual(problems, []);
  console.log("done");
} finally {
  await browser.close();
}
