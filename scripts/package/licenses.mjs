// Collects the licence texts of the dependencies whose code is copied into dist/.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

const PACKAGE_DIRECTORY = /^.*node_modules[\\/](@[^\\/]+[\\/])?[^\\/]+/;

/**
 * Returns the text of the third-party licence file, with one section per dependency.
 * @param {readonly string[]} files paths of all bundled modules
 * @returns {string}
 */
export function licenseNotices(files) {
  const packages = Map.groupBy(files, (file) => PACKAGE_DIRECTORY.exec(file)?.[0]);
  packages.delete(undefined);
  const sections = [...packages].map(([directory, modules]) => {
    const { name, version, license } = JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));
    const texts = licenseTexts(directory, modules);
    if (texts.length === 0) throw new Error(`${name} has no licence text: add it to EXTERNAL in bundle.mjs`);
    return [`==== ${name} ${version}: ${license} ====`, ...texts].join("\n\n");
  });
  return `${sections.sort((a, b) => a.localeCompare(b, "en")).join("\n\n")}\n`;
}

/**
 * Returns a package's licence files and the copyright headers of its modules. @bufbuild/protobuf has only the headers.
 */
function licenseTexts(directory, modules) {
  const files = readdirSync(directory)
    .filter((name) => /^(licen[cs]e|notice)/i.test(name))
    .map((name) => readFileSync(join(directory, name), "utf8"));
  const headers = modules.flatMap((file) => /^\/\/ Copyright.*(?:\n\/\/.*)*/m.exec(readFileSync(file, "utf8")) ?? []);
  return [...new Set([...files, ...headers].map((text) => text.trim()))];
}
