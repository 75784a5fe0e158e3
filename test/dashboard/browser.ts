/** Launches and drives the Chromium that is on PATH. */
import { execFileSync } from "node:child_process";
import { type Browser, chromium, type Page } from "playwright-core";
import type { Program } from "../support/programs.ts";

export const CHROMIUM: Program = { name: "chromium", package: "chromium", probe: ["chromium", "--version"] };

const DISABLED = ["gpu", "quic", "background-networking", "component-update", "sync"];

export function launchBrowser(): Promise<Browser> {
  return chromium.launch({
    executablePath: execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim(),
    args: ["--no-first-run", ...DISABLED.map((feature) => `--disable-${feature}`)],
  });
}

/** Opens a page with its own cookies. `problems` collects uncaught errors, CSP violations and native dialogs. */
export async function openPage(browser: Browser, url: string): Promise<{ page: Page; problems: string[] }> {
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  const problems: string[] = [];
  page.setDefaultTimeout(90_000);
  page.on("pageerror", (error) => problems.push(String(error)));
  page.on("console", (message) => {
    if (message.text().includes("Content Security Policy")) problems.push(message.text());
  });
  page.on("dialog", (dialog) => {
    problems.push(`dialog: ${dialog.message()}`);
    void dialog.dismiss();
  });
  await page.goto(url);
  return { page, problems };
}
