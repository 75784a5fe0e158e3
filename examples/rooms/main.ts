// Runs the chat of examples/rooms/README.md. The application is in app/, and harness/ starts, breaks and checks it.
import { setTimeout as sleep } from "node:timers/promises";
import { checkEqual } from "../methods/support/check.ts";
import { Demo } from "../methods/support/demo.ts";
import { readFlags } from "../methods/support/flags.ts";
import { startDashboard } from "../methods/support/site.ts";
import { say } from "../methods/support/supervised.ts";
import { history } from "./app/log.ts";
import { ROOMS } from "./app/model.ts";
import { injectFaults } from "./harness/faults.ts";
import { startSite } from "./harness/site.ts";
import { System } from "./harness/system.ts";
import { Traffic } from "./harness/traffic.ts";
import { verifyRoom } from "./harness/verify.ts";

const { faults, seconds } = readFlags("rooms", "kill, freeze, add and stop processes");
// On Ctrl-C or an error, the Demo stops every process, removes the data and exits.
const demo = new Demo();
say(`starting the chat, with temporary data in ${demo.directory}`);
const system = await System.start(demo);
const url = await startSite(system);
const dashboard = await startDashboard(system.q);
console.log(`
Chat:       ${url}
Dashboard:  ${dashboard}/
Cluster:    ${system.cluster.join(",")}

Open the chat in a browser, and kill one of its processes to watch the rooms move. Ctrl-C stops them all.
  curl ${url}/rooms/lobby -d '{"id":"my-first","user":"me","text":"Hello"}'
`);

const traffic = new Traffic(url, faults ? 500 : 8_000);
if (faults || seconds !== undefined) {
  await traffic.recovered();
  const waits = faults ? await injectFaults(system, traffic, seconds ?? 30) : await sleep(1_000 * (seconds ?? 0), []);
  say("stopping the traffic, and checking the logs");
  await traffic.stop();

  const { receipts, errors } = traffic;
  console.log(`\n${receipts.length} messages were acknowledged, and users saw ${errors} errors.`);
  if (faults) console.log("Longest wait of a message:");
  for (const [fault, ms] of waits) console.log(`  ${fault.padEnd(8)}${(ms / 1_000).toFixed(1).padStart(5)} s`);
  const byRoom = Map.groupBy(receipts, ({ room }) => room);
  for (const room of ROOMS) verifyRoom(room, await history(system.q, room, Infinity), byRoom.get(room) ?? []);
  for (const { name, crashes } of system.started) checkEqual(`unplanned exits of ${name}`, crashes, 0);
  console.log("Each acknowledged message is stored once, and in order.");
  await demo[Symbol.asyncDispose]();
  process.exit();
}
