/** The pages of `npm run example auction` and of docs/recipes/live-view.md, in Chromium. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempDisposableSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { nodeListener, start } from "../../src/index.ts";
import { CHROMIUM, launchBrowser, openPage } from "../integrations/dashboard/browser.ts";
import { provide } from "../support/programs.ts";
import { compile } from "./recipes/faults.ts";
import { LIMIT, startSystem } from "./system-run.ts";

test("the auction's page shows live bids through any server, also after a kill, and the sale", LIMIT, async (t) => {
  provide(CHROMIUM);
  await using browser = await launchBrowser();
  const auction = startSystem(t, "auction", 5, []);
  const url = await auction.printed(/Auction: +(\S+)\n/);
  const servers = (await auction.printed(/Servers: +(.*)\n/)).split(" ");
  assert.equal((await fetch(await auction.printed(/Dashboard: +(\S+)\n/))).status, 200);
  const { page, problems } = await openPage(browser, url);
  page.setDefaultTimeout(240_000);
  await page.locator(".lot li").first().waitFor();

  // The simulated users' lots could close between two steps on a slow machine, so the page gets one that stays open.
  const markup = "<img src=x onerror=alert(1)>";
  const put = async (path: string) => await (await fetch(`${servers[2]}/lots/${path}`, { method: "PUT" })).json();
  assert.equal(await put(`mine?title=${encodeURIComponent(markup)}&seller=ada&seconds=500`), "accepted");
  await page.route("**/page/overview", async (route) => {
    const overview = await (await route.fetch()).json();
    await route.fulfill({ json: { ...overview, current: ["mine"] } });
  });
  const card = page.locator(".lot", { hasText: markup });
  async function bid(amount: string, result: string): Promise<void> {
    await card.getByLabel("Amount").fill(amount);
    await card.getByRole("button", { name: "Bid" }).click();
    await card.getByText(`Your bid of ${amount}: ${result}`).waitFor();
  }
  const shown = (line: RegExp) => card.locator("li", { hasText: line }).waitFor();

  await page.getByLabel("Bid as").selectOption("cleo");
  await bid("40", "accepted");
  await shown(/^cleo40auction-1$/);
  assert.equal(await put("mine/bids?id=a&bidder=ben&amount=50"), "accepted");
  await shown(/^ben50auction-3$/);
  await bid("45", "too low");
  process.kill(Number(await auction.printed(/auction-1: serving as process (\d+)/)), "SIGKILL");
  await bid("60", "accepted");
  await shown(/^cleo60auction-1$/);
  await page.getByLabel("Connect through").selectOption("auction-2");
  await bid("70", "accepted");
  await shown(/^cleo70auction-2$/);
  assert.deepEqual([await card.locator("li").count(), await page.locator("img").count()], [4, 0]);
  await page.locator("#sales").getByText("sold to").first().waitFor();

  for (const foreign of [`${url}/auction-1`, servers[0]]) {
    const headers = { origin: "https://example.com" };
    const response = await fetch(`${foreign}/lots/mine/bids?id=b&bidder=ben&amount=99`, { method: "PUT", headers });
    assert.equal(response.status, 403);
  }

  await page.unrouteAll({ behavior: "ignoreErrors" });
  auction.child.kill("SIGINT");
  await auction.exited(130);
  await page.locator("#offline").waitFor();
  assert.deepEqual(problems, []);
});

test("the live view's page follows the votes, also after a deploy with a proxy's 502", LIMIT, async (t) => {
  provide(CHROMIUM);
  await using browser = await launchBrowser();
  using directory = mkdtempDisposableSync(join(tmpdir(), "quorate-live-view-"));
  await using q = await start({ dataDir: directory.path, timeoutMs: 60_000, sessionTtlMs: 60_000 });
  const load = compile("live-view");
  const [old, deployed] = [load(q, {}, false), load(q, {}, false)];
  let respond = old.respond;
  const server = createServer(nodeListener((request) => respond(request))).listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  const { page, problems } = await openPage(browser, `http://127.0.0.1:${server.address().port}/?poll=lunch`);
  const shown = (hasText: string) => page.locator("output", { hasText }).waitFor();

  await shown("0");
  await old.vote("lunch", "a");
  await shown("1");
  respond = async () => {
    respond = deployed.respond;
    return new Response("bad gateway", { status: 502 });
  };
  old.stopping.abort();
  await deployed.vote("lunch", "b");
  await shown("2");
  assert.deepEqual([respond, problems], [deployed.respond, []]);
  deployed.stopping.abort();
});
