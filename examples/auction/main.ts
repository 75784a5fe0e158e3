// Runs the auction of examples/auction/README.md. The application is in app/, and harness/ starts, breaks and checks it.
import { setTimeout as sleep } from "node:timers/promises";
import { injectFaults } from "../bank/harness/faults.ts";
import { check, checkEqual } from "../methods/support/check.ts";
import { Demo } from "../methods/support/demo.ts";
import { readFlags } from "../methods/support/flags.ts";
import { startDashboard } from "../methods/support/site.ts";
import { say } from "../methods/support/supervised.ts";
import { until } from "../methods/support/until.ts";
import { startSite } from "./harness/site.ts";
import { startSystem } from "./harness/system.ts";
import { Traffic } from "./harness/traffic.ts";
import { isPaidAcrossStores, verifyLot, verifyWallets } from "./harness/verify.ts";

const { faults, seconds } = readFlags("auction", "kill, freeze and replace servers and stores");
const isChecked = faults || seconds !== undefined;
// On Ctrl-C or an error, the Demo stops every process, removes the data and exits.
const demo = new Demo();
say(`starting the auction, with temporary data in ${demo.directory}`);
const system = await startSystem(demo);
const servers = [...system.urls.values()];
const traffic = isChecked ? new Traffic(servers, 2, 300) : new Traffic(servers, 20, 4_000);
console.log(`
Auction:    ${await startSite(system, traffic)}
Dashboard:  ${await startDashboard(system.q)}/
Servers:    ${servers.join(" ")}

Open the auction in a browser, bid, and kill any of its processes. Ctrl-C stops them all.
  curl -N ${servers[0]}/lots/lot-1
  curl -X PUT "${servers[1]}/lots/lot-1/bids?id=my-first&bidder=ada&amount=200"
`);

if (isChecked) {
  await until("a payment across stores", async () => [...(await system.lots()).values()].some(isPaidAcrossStores));
  const waits = faults
    ? await injectFaults(system, traffic, seconds ?? 30, undefined)
    : await sleep(1_000 * (seconds ?? 0), []);
  say("stopping the traffic, and checking the lots and wallets");
  await traffic.stop();
  const { receipts, opened, errors } = traffic;
  console.log(`\n${receipts.length} bids were answered, and users repeated ${errors} requests after an error.`);
  if (faults) console.log("Longest wait of a request:");
  for (const [fault, ms] of waits) console.log(`  ${fault.padEnd(16)}${(ms / 1_000).toFixed(1).padStart(5)} s`);

  // The check only reads, which runs no alarm, so the servers must close and settle the last lots by themselves.
  const lots = await until("every lot to be closed and settled", async () => {
    const all = await system.lots();
    for (const [key, { status }] of all) check(status !== "open" && status !== "closed", `${key} is ${status}`);
    return all;
  });
  const byLot = Map.groupBy(receipts, ({ lot }) => lot);
  for (const key of opened) check(lots.has(key), `${key} is not stored`);
  for (const [key, lot] of lots) verifyLot(key, lot, byLot.get(key) ?? []);
  console.log(`Each accepted bid is stored once, and each of ${lots.size} lots closed at its deadline.`);
  verifyWallets([...lots.values()], await until("the wallets", () => system.balances()));
  const across = [...lots.values()].filter(isPaidAcrossStores).length;
  console.log(`The total and every wallet are exact, after ${across} payments across stores.`);
  for (const { name, crashes } of Object.values(system.processes).flat())
    checkEqual(`unplanned exits of ${name}`, crashes, 0);
  await demo[Symbol.asyncDispose]();
  process.exit();
}
