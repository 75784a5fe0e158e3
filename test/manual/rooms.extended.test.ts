/** Runs `npm run example rooms` with faults, and its page in Chromium. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CHROMIUM, launchBrowser, openPage } from "../integrations/dashboard/browser.ts";
import { provide } from "../support/programs.ts";
import { LIMIT, startSystem } from "./system-run.ts";

test(
  "the chat stores each message once and in order, while processes are killed, frozen, added and stopped",
  LIMIT,
  async (t) => {
    const output = await startSystem(t, "rooms", 7, ["--faults", "--seconds", "0"]).exited(0);
    assert.match(output, /kill chat-\d.*freeze chat-\d.*add chat-4.*stop chat-\d/s);
    assert.match(output, /[1-9]\d* messages were acknowledged.*stored once, and in order/s);
  },
);

test(
  "the page shows text as text, survives the kill of a room's owner, and Ctrl-C ends everything",
  LIMIT,
  async (t) => {
    provide(CHROMIUM);
    const chat = startSystem(t, "rooms", 6, []);
    await using browser = await launchBrowser();
    const url = await chat.printed(/Chat: +(http:\/\/127\.0\.0\.1:\d+)\n/);
    assert.equal((await fetch(await chat.printed(/Dashboard: +(\S+)\n/))).status, 200);
    const { page, problems } = await openPage(browser, url);
    page.setDefaultTimeout(240_000);
    const shown = (hasText: string) => page.locator("#messages li", { hasText });
    /** Presses the button until the message is confirmed. */
    async function send(text: string): Promise<void> {
      await page.getByLabel("Message", { exact: true }).fill(text);
      do {
        await page.getByRole("button", { name: "Send" }).click();
        await page.locator("button:enabled").waitFor();
      } while ((await page.locator("#result").innerText()) !== "");
      await shown(text).waitFor();
    }

    const markup = "<img src=x onerror=alert(1)>";
    await page.getByRole("link", { name: "# music" }).click();
    await page.getByLabel("Your name").fill("<b>me</b>");
    await send(markup);
    assert.equal(await shown(markup).locator("b").innerText(), "<b>me</b>");
    assert.equal(await page.locator("img").count(), 0);

    const owner = await shown(markup).locator(".badge").innerText();
    process.kill(Number(await chat.printed(new RegExp(`${owner}: serving as process (\\d+)`))), "SIGKILL");
    await send("after the kill");
    await chat.printed(new RegExp(`${owner}: exited with SIGKILL.*${owner}: serving`, "s"));
    await page.getByRole("link", { name: "# lobby" }).click();
    await shown(markup).waitFor({ state: "detached" });

    const body = JSON.stringify({ id: "foreign", user: "eve", text: "hello" });
    const foreign = await fetch(`${url}/rooms/lobby`, {
      method: "POST",
      body,
      headers: { origin: "https://example.com" },
    });
    assert.equal(foreign.status, 403);

    chat.child.kill("SIGINT");
    await chat.exited(130);
    await page.locator("#offline").waitFor();
    assert.deepEqual(problems, []);
  },
);
