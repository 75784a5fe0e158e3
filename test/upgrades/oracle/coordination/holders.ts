/** The activities of locks, elections and partitions, all of which write through guards. */
import type { Hold } from "../../../../src/client/coordination/hold.ts";
import type { Leadership } from "../../../../src/index.ts";
import { type Actor, abortedAfter, injected, LATE_MS, patienceOf, sleep } from "./actor.ts";
import { DATA } from "./roles.ts";
import type { WriteFault } from "./scenario.ts";

interface Write {
  readonly key: string;
  readonly value: string;
  readonly fault?: WriteFault;
}

const PARTITIONS = { count: 4 };
const SAVE_MS = 40;
const BUSY = " is busy with ";

export async function lock(actor: Actor): Promise<string | undefined> {
  const { process, activity, report } = actor;
  const mutex = process.q.lock(activity.name);
  const options = { ...patienceOf(process, activity), detached: true };
  const held = await report.timed("acquiring", () =>
    activity.tries ? mutex.tryAcquire(options) : mutex.acquire(options),
  );
  if (held === null) return "taken";
  await hold(actor, held, () => write(actor, held));
}

export async function lead(actor: Actor): Promise<void> {
  const { process, activity, report } = actor;
  const election = process.q.election(activity.name);
  const leadership = await report.timed("campaigning", () =>
    election.campaign(`${activity.label}`, patienceOf(process, activity)),
  );
  await hold(actor, leadership, async () => {
    await (activity.isBusy ? whileProclaiming(actor, leadership) : write(actor, leadership));
    await report.result("proclaim", () =>
      report.timed("proclaim", () => leadership.proclaim(`${activity.label} done`)),
    );
  });
}

export async function observe({ process, activity, report }: Actor): Promise<void> {
  let previous = "";
  for await (const leader of process.q.election(activity.name).observe()) {
    const value = leader?.value ?? "none";
    // The number of a busy leader's values depends on its speed.
    if (!value.includes(BUSY) || value === previous) report.append("leaders", value.split(BUSY)[0]);
    previous = value;
  }
}

export async function own(actor: Actor): Promise<void> {
  const { app, process, activity, report } = actor;
  const { q } = process;
  const { label, name, forMs = 0, instanceId } = activity;
  const options = { value: `${label}`, signal: abortedAfter(process, forMs), ...(instanceId && { instanceId }) };
  const began = process.store.clock.now();
  await q.partitions(name, PARTITIONS).own(async ({ partition, hold, signal }) => {
    const key = `${DATA}partition/${partition}`;
    const note = (event: string): void => app.journal.append(`partition ${partition}`, `${label} ${event}`);
    report.measure(`ms until partition ${partition}`, process.store.clock.now() - began);
    note(`loads ${(await q.kv.get(key))?.value ?? "nothing"}`);
    await sleep(process, forMs, signal);
    await sleep(process, SAVE_MS);
    const outcome = await put(actor, hold, `write of partition ${partition}`, { key, value: `${label}` });
    note(`saves: ${outcome}`);
  }, options);
  report.measure("ms of stopping", process.store.clock.now() - began - forMs);
}

export async function locate({ process, activity, report }: Actor): Promise<string> {
  const partitions = process.q.partitions(activity.name, PARTITIONS);
  const owners = await report.timed("ownerOf", () =>
    Promise.all(["a", "b", "c", "d", "e", "f"].map((key) => partitions.ownerOf(key))),
  );
  return owners.map((owner) => owner?.value ?? "none").join(" ");
}

/** Works, holds and releases, and then tries another write. */
async function hold(actor: Actor, held: Hold, work: () => Promise<void>): Promise<void> {
  const { app, process, activity, report } = actor;
  const { kind, name, label, forMs = 0 } = activity;
  const last = { key: `${DATA}last/${label}`, value: "" };
  app.journal.append(`holders of ${kind} ${name}`, `${label}`);
  await Promise.all([work(), sleep(process, forMs, held.signal)]);
  report.fact("signal", held.signal.reason?.code ?? "not aborted");
  await put(actor, held, "last write", last);
  await report.result("release", () => report.timed("release", () => held.release()));
  await put(actor, held, "released write", last);
}

/** Only the first write has a fault. */
async function write(actor: Actor, held: Hold): Promise<void> {
  const { process, activity, report } = actor;
  const { label, count = 1, forMs = 0, fault, isSteady } = activity;
  const key = `${DATA}${label}/value`;
  let acknowledged: string | undefined;
  for (let number = 1; number <= count; number++) {
    const outcome = await put(actor, held, `write ${number}`, {
      key,
      value: `${number}`,
      ...(number === 1 && { fault }),
    });
    acknowledged = outcome === "ok" ? `${number}` : undefined;
    if (isSteady) await sleep(process, forMs / count);
  }
  if (acknowledged === undefined) return;
  if (fault === "late") await sleep(process, LATE_MS);
  await report.result(`acknowledged write${fault === "late" ? " after a late one" : ""}`, async () =>
    (await process.q.kv.get(key))?.value === acknowledged ? "kept" : "undone",
  );
}

/** Makes a guarded write, and records and returns its outcome. */
async function put(
  { process, report }: Actor,
  held: Hold,
  what: string,
  { key, value, fault }: Write,
): Promise<string> {
  const givesUp = fault === "aborted" || fault === "timed out";
  const options = givesUp ? patienceOf(process, { waitHops: 0.5, aborts: fault === "aborted" }) : { timeoutMs: 1_000 };
  const name = `${what}${givesUp ? " that gives up" : ""}${process.isInDoubt ? " after an unknown outcome" : ""}`;
  using _fault = injected(process, fault, key);
  const outcome = await report.result(name, () =>
    report.timed(name, () => process.q.guard(held).put(key, value, options)),
  );
  if (outcome === "ok" || outcome === "OUTCOME_UNKNOWN") process.isInDoubt = outcome !== "ok";
  return outcome;
}

async function whileProclaiming(actor: Actor, leadership: Leadership): Promise<void> {
  const { process, activity, report } = actor;
  let [isWriting, progress] = [true, 0];
  const proclaim = async (): Promise<void> => {
    while (isWriting) await leadership.proclaim(`${activity.label}${BUSY}${progress++}`);
  };
  const proclaiming = report.result("progress", () => Promise.all([proclaim(), proclaim()]));
  await sleep(process, 3 * process.latencyMs);
  await write(actor, leadership);
  isWriting = false;
  await proclaiming;
}
