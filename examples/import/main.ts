/**
 * Imports a CSV file into a rate-limited service. It cancels the first import, runs a second to its end, reports the
 * failed rows, and retries them.
 *
 *     npm run example import [rows] [requests per second]
 */
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type GroupCounts, type TaskGroupHandle } from "quorate";
import { writeCatalogue } from "./catalogue.ts";
import { startShop } from "./shop.ts";
import { defineImport } from "./tasks.ts";

const [rows = 50_000, perSecond = 1_000] = process.argv.slice(2).map(Number);
if (![rows, perSecond].every((value) => Number.isInteger(value) && value >= 10)) {
  console.error("give the rows and the requests per second as whole numbers of at least 10, such as 50000 1000");
  process.exit(2);
}

await using directory = await mkdtempDisposable(join(tmpdir(), "quorate-import-"));
const file = join(directory.path, "catalogue.csv");
await writeCatalogue(file, rows);
await using shop = await startShop(perSecond);

await using q = await connect(process.env.QUORATE_ENDPOINTS ?? "http://127.0.0.1:2379");
const { imports, pushes } = defineImport(q, shop);
await using _importer = imports.start();
// The report below lists the failed rows, so the worker need not log them.
await using _pusher = pushes.start({ concurrency: 64 }).on("failed", () => undefined);

function describe({ total, done, failed, cancelled }: GroupCounts): string {
  return `${done} done, ${failed} failed, ${cancelled} cancelled of ${total}`;
}

/** Prints the progress every second, as any process could. */
async function showProgress(group: TaskGroupHandle, until: (counts: GroupCounts) => boolean): Promise<GroupCounts> {
  for (;;) {
    const counts = await group.counts();
    if (until(counts)) return counts;
    const cells = Math.floor((20 * (counts.total - counts.unfinished)) / Math.max(1, counts.total));
    console.log(`  [${"#".repeat(cells).padEnd(20, ".")}] ${describe(counts)}`);
    await sleep(1_000);
  }
}

console.log(`Importing ${rows} rows, and cancelling after a tenth`);
const first = await imports.submit(file);
await Promise.race([first.result(), showProgress(first.group("rows"), ({ done }) => done >= rows / 10)]);
await first.cancel();
const pushed = shop.products.size;
const stopped = await showProgress(first.group("rows"), ({ unfinished }) => unfinished === 0);
console.log(`Cancelled: ${describe(stopped)}`);
console.log(`Rows that reached the shop after the cancellation: ${shop.products.size - pushed}`);

console.log("Importing them again");
const second = await imports.submit(file);
const group = second.group("rows");
const [result] = await Promise.all([
  second.result(),
  showProgress(group, ({ total, unfinished }) => total === rows && unfinished === 0),
]);
console.log(`Finished: ${describe(result)}`);
for await (const { reason } of group.list({ state: "failed" })) console.log(`Failed: ${reason}`);

shop.categories.add("garden");
console.log(`Added the category, and retried ${await group.retryFailed()} rows`);
console.log(`Finished: ${describe(await showProgress(group, ({ unfinished }) => unfinished === 0))}`);
console.log(`The shop has ${shop.products.size} products`);
