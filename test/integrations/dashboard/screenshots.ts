/**
 * `npm run docs:screenshots [-- NAME...]`: saves the bank's page, its overview in the dashboard, the chat's page, and the
 * page of a sample workflow in `docs/images`. Names limit it to some of them.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Browser } from "playwright-core";
import type { Quorate } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { provide } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { startDashboard } from "./fixture.ts";

const IMAGES = join(import.meta.dirname, "../../../docs/images");
const BANK_SECONDS = 100;
const WAIT = { withinMs: 120_000 };
const NAMES = ["auction", "bank", "overview", "rooms", "workflow"];
const wanted = process.argv.length > 2 ? process.argv.slice(2) : NAMES;
for (const name of wanted) assert.ok(NAMES.includes(name), `there is no picture "${name}": give ${NAMES.join(", ")}`);

/** Runs an order until it waits for its approval. */
async function addWorkflow(q: Quorate, id: string): Promise<void> {
  const invoice = q.tasks.define("invoice", (order: string) => sleep(200, `${order}.pdf`));
  const order = q.tasks.define("order", async ({ cents }: { item: string; cents: number }, task) => {
    await task.step("reserve stock", () => sleep(80, "shelf B-12"));
    await task.step("charge", () => sleep(350, { cents }));
    await task.call("create invoice", invoice, task.id);
    await task.receive("approval", { timeoutMs: 604_800_000 });
  });
  invoice.start();
  order.start();
  const handle = await order.submit({ item: "desk lamp", cents: 4900 }, { id });
  const waits = async (): Promise<void> => assert.equal((await handle.status()).waitingFor?.[0]?.kind, "receive");
  await eventually("the order waits for its approval", waits, WAIT);
}

/** Saves the whole page, once it has loaded and shows `text`. */
async function capture(
  { page, problems }: Awaited<ReturnType<typeof openPage>>,
  text: string,
  file: string,
  animations: "allow" | "disabled" = "disabled",
): Promise<void> {
  await page.getByText(text).first().waitFor();
  await page.locator("[aria-busy=true]").first().waitFor({ state: "detached" });
  // The sidebar is as high as the viewport, so `fullPage` would cut it off.
  await page.setViewportSize({ width: 1280, height: await page.evaluate<number>("document.body.scrollHeight") });
  assert.deepEqual(problems, []);
  await page.screenshot({ path: join(IMAGES, file), animations });
  await page.close();
  console.log(`saved docs/images/${file}`);
}

/** Saves the bank's page with a full list of transfers, one of them from its form. */
async function captureBankPage(browser: Browser, url: string): Promise<void> {
  const opened = await openPage(browser, url);
  const { page } = opened;
  await page.locator("#transfers .booked").nth(9).waitFor({ timeout: 480_000 });
  await page.locator("[name=to]").selectOption("leo");
  await page.getByRole("button", { name: "Send" }).click();
  await page.locator("#transfers tr[title^=page-] .booked").waitFor();
  await capture(opened, "Exactly what the bank opened with", "bank.png", "allow");
}

/** Waits until the workers have reported some throughput. Fails if the overview shows an incident meanwhile. */
async function captureOverview(browser: Browser, url: string): Promise<void> {
  console.log(`watching the bank at ${url} for ${BANK_SECONDS} s`);
  const overview = await openPage(browser, url);
  for (let second = 0; second < BANK_SECONDS; second++) {
    await sleep(1_000);
    assert.deepEqual(await overview.page.getByRole("alert").allInnerTexts(), []);
  }
  await capture(overview, "No incidents", "overview.png");
}

/** Saves the chat's page with a full log, in which one message is from its form. */
async function captureRooms(browser: Browser, url: string): Promise<void> {
  const opened = await openPage(browser, url);
  const { page } = opened;
  await page.locator("#messages li").nth(8).waitFor({ timeout: 480_000 });
  await page.getByLabel("Message", { exact: true }).fill("Hello from the browser!");
  await page.getByRole("button", { name: "Send" }).click();
  await capture(opened, "Hello from the browser!", "rooms.png");
}

/** Saves the auction's page with some sales, and a bid from its form. */
async function captureAuction(browser: Browser, url: string): Promise<void> {
  const opened = await openPage(browser, url);
  const { page } = opened;
  await page.locator("#sales .row").nth(2).waitFor({ timeout: 480_000 });
  await page.locator(".lot li:nth-child(4)").nth(2).waitFor({ timeout: 480_000 });
  await page.locator(".lot[data-status=open] button").last().click();
  await capture(opened, "Your bid of", "auction.png");
}

/** Runs an example during `work`, which gets a function that waits for output and returns the pattern's first group. */
async function withExample(
  name: string,
  work: (printed: (pattern: RegExp) => Promise<string>) => Promise<void>,
): Promise<void> {
  const script = join(import.meta.dirname, "../../../scripts/example.mjs");
  const example = spawn(process.execPath, [script, name], { stdio: ["ignore", "pipe", "inherit"] });
  const exited = once(example, "exit");
  let output = "";
  example.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
  try {
    await work((pattern) => eventually(`${name} serves`, () => pattern.exec(output)?.[1] ?? assert.fail(output), WAIT));
  } finally {
    example.kill("SIGINT");
    await exited;
  }
}

provide(CHROMIUM);
await using browser = await launchBrowser();
if (wanted.includes("bank") || wanted.includes("overview")) {
  await withExample("bank", async (printed) => {
    if (wanted.includes("bank")) await captureBankPage(browser, await printed(/Bank: +(\S+)\n/));
    if (wanted.includes("overview")) await captureOverview(browser, await printed(/Dashboard: +(\S+)\n/));
  });
}
if (wanted.includes("auction"))
  await withExample("auction", async (printed) => await captureAuction(browser, await printed(/Auction: +(\S+)\n/)));
if (wanted.includes("rooms"))
  await withExample("rooms", async (printed) => await captureRooms(browser, await printed(/Chat: +(\S+)\n/)));
if (wanted.includes("workflow")) {
  await using dashboard = await startDashboard();
  await addWorkflow(dashboard.q, "order-4118");
  await capture(
    await openPage(browser, `${dashboard.url}#/tasks?type=order&id=order-4118`),
    "create invoice",
    "workflow.png",
  );
}
