// Runs the bank of examples/bank/README.md. The application is in app/, and harness/ starts, breaks and checks it.
import { setTimeout as sleep } from "node:timers/promises";
import { checkEqual } from "../methods/support/check.ts";
import { Demo } from "../methods/support/demo.ts";
import { say } from "../methods/support/supervised.ts";
import { deploy, injectFaults } from "./harness/faults.ts";
import { readFlags } from "./harness/flags.ts";
import { startSystem } from "./harness/system.ts";
import { ATTEMPTS, Traffic } from "./harness/traffic.ts";
import { verify } from "./harness/verify.ts";

const flags = readFlags();
// On Ctrl-C or an error, the Demo stops every process, removes the data and exits.
const demo = new Demo();
say(`starting the bank on ${flags.engine}, with temporary data in ${demo.directory}`);
const system = await startSystem(demo, flags.engine, flags.postgres);
console.log(`
Bank:       ${system.url}
Dashboard:  ${system.dashboard}/
Cluster:    ${system.cluster.join(",")}

Open the bank in a browser to watch the money move, and to kill or freeze its processes. Ctrl-C stops them all.
  curl ${system.url}/balances
  curl -X PUT "${system.url}/transfers/my-first?from=ada&to=leo&amount=25"
`);

const traffic = new Traffic(system.url, flags.faults || flags.deploy ? 200 : 1_500);
setInterval(() => say(`${traffic.acknowledged.size} transfers so far`), 30_000);
if (flags.faults || flags.deploy || flags.seconds !== undefined) {
  await traffic.recovered();
  let pauses = new Map<string, number>();
  if (flags.faults) pauses = await injectFaults(system, traffic, flags.seconds ?? 60, flags.only);
  else if (flags.deploy) pauses.set("rolling deploy", await deploy(system, traffic));
  else await sleep(1_000 * (flags.seconds ?? 0));
  say("stopping the traffic, and checking the accounts");
  for (const one of Object.values(system.processes).flat()) if (one.state === "frozen") one.signal("SIGCONT");
  await traffic.stop();

  const { sent, failed, retried } = traffic;
  const shareWithout = (count: number): string => `${Math.floor((1_000 * (sent - count)) / sent) / 10}%`;
  console.log(
    `\nOf ${sent} transfers, ${shareWithout(retried)} succeeded at once, and ${shareWithout(failed.length)} within ${ATTEMPTS} attempts.`,
  );
  if (pauses.size > 0) console.log("Longest pause:");
  for (const [fault, ms] of pauses) console.log(`  ${fault.padEnd(18)}${(ms / 1_000).toFixed(1).padStart(5)} s`);
  await verify(system, traffic.acknowledged);
  if (flags.deploy) checkEqual("transfers that failed in the rolling deploy", failed, []);
  await demo[Symbol.asyncDispose]();
  process.exit();
}
