/** Writes the licences of the packages in the bundle beside it. They require that, and esbuild keeps only some comments. */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";

const { packages } = JSON.parse(readFileSync("package-lock.json", "utf8"));
const bundled = Object.entries(packages).filter(([folder, { dev }]) => folder !== "" && !dev);

const notices = bundled.map(([folder, { version }]) => {
  const file = readdirSync(folder).find((name) => /^licen[cs]e/i.test(name));
  if (file === undefined) throw new Error(`${folder} has no licence file`);
  return `${folder.split("node_modules/").pop()} ${version}\n\n${readFileSync(`${folder}/${file}`, "utf8").trim()}\n`;
});

writeFileSync("../node/management/http/page_files/licences.txt", notices.join("\n\n"));
