/** Launches and drives the Chromium that is on PATH. */
import { execFileSync } from "node:child_process";
import { type Browser, chromium, type Page } from "playwright-core";
import type { Program } from "../../support/programs.ts";

export const CHROMIUM: Program = {
  name: "chromium",
  package: "chromium fonts-liberation",
  probe: ["chromium", "--version"],
};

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
    // The browser asks this before it loses a draft. `asksBeforeLeaving` tests when.
    if (dialog.type() === "beforeunload") return void dialog.accept();
    problems.push(`dialog: ${dialog.message()}`);
    void dialog.dismiss();
  });
  await page.goto(url);
  return { page, problems };
}

/** Whether the browser would ask the user before a reload, or before it closes the tab. */
export function asksBeforeLeaving(page: Page): Promise<boolean> {
  return page.evaluate(`!dispatchEvent(new Event("beforeunload", { cancelable: true }))`);
}

/** Query parameters whose value selects a different view, rather than a different item. */
const VIEW_PARAMETERS = ["state", "tab", "view"];

/** Returns the same text for links that show the same kind of page. */
export function viewOf(hash: string): string {
  const [path, query] = hash.slice("#/".length).split("?");
  const parameters = [...new URLSearchParams(query)];
  return [path, ...parameters.map(([name, value]) => (VIEW_PARAMETERS.includes(name) ? value : name))].join();
}

/** Follows links, and calls `inspect` once for each view when it has loaded. Returns the views. */
export async function visitViews(page: Page, inspect: (view: string) => Promise<void>): Promise<string[]> {
  const views = new Map([["overview", "#/overview"]]);
  // The loop also visits the views that it adds.
  for (const [view, hash] of views) {
    await page.evaluate(`(async () => {
      location.hash = ${JSON.stringify(hash)};
      for (let frames = 0; frames < 3 || document.querySelector("[aria-busy=true]"); frames++) {
        await new Promise(requestAnimationFrame);
      }
    })()`);
    await inspect(view);
    const links = await page.evaluate<string[]>(`[...document.querySelectorAll('a[href^="#/"]')].map((a) => a.hash)`);
    for (const link of links) if (!views.has(viewOf(link))) views.set(viewOf(link), link);
  }
  return [...views.keys()];
}
