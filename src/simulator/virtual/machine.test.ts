/** Tests the components of a simulated machine together, with a log that is appended to and sent to another machine. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Environment } from "../../environment.ts";
import type { VirtualMachine } from "./machine.ts";
import { bytes, MachineFixture } from "./testing/fixture.ts";

/** Appends to a log forever and sends each durable batch to the peer. Reports each event to `log`. */
async function appendAndSend(
  environment: Environment,
  name: string,
  peer: string,
  log: (line: string) => void,
): Promise<void> {
  const { clock, disk, network, random } = environment;
  await network.listen({ host: name, port: 1 }, (connection) => {
    connection.onData((chunk) => log(`${name} reads ${chunk.length} of ${chunk[0]} at ${clock.now()}`));
    connection.onClose((reason) => log(`${name} loses ${connection.remote}: ${reason?.message ?? "closed"}`));
  });
  await disk.makeDirectory("data");
  const file = await disk.open("data/log", "write");
  let end = await file.size();
  log(`${name} starts with ${end} bytes at ${clock.now()}`);
  let connection = await network.connect({ host: peer, port: 1 }, 1000).catch(() => null);
  for (;;) {
    const batch = new Uint8Array(1 + (random.uint32() % 2000)).fill(random.uint32());
    await file.writeAndSync([batch], end);
    end += batch.length;
    log(`${name} has ${end} at ${clock.now()}`);
    connection?.write([batch]);
    connection ??= await network.connect({ host: peer, port: 1 }, 1000).catch(() => null);
    await new Promise<void>((resolve) => clock.after(random.uint32() % 3, resolve));
  }
}

async function history(seed: number): Promise<string[]> {
  const seen: string[] = [];
  const sim = new MachineFixture(seed, { chunking: true });
  const { timeline } = sim;
  const start = (machine: VirtualMachine, peer: string): void => {
    const environment = sim.boot(machine);
    environment.process.enter(() => void appendAndSend(environment, machine.name, peer, (line) => seen.push(line)));
  };
  const a = sim.machine("a");
  const b = sim.machine("b");
  start(a, "b");
  start(b, "a");
  await timeline.run(50);
  a.crash();
  await timeline.run(20);
  start(a, "b");
  b.rate = 1.2;
  b.process?.pause();
  await timeline.run(30);
  b.process?.resume();
  await timeline.run(30);
  b.kill();
  start(b, "a");
  await timeline.run(50);
  seen.push(`${timeline.events} events`);
  return seen;
}

test("the same seed produces the same history, and a different seed a different one", async () => {
  const first = await history(1);
  assert.deepEqual(await history(1), first);
  assert.notDeepEqual(await history(2), first);
  assert.ok(first.length > 100);
});

test("disk and network activity does not affect the random streams of processes", async () => {
  const drawn = async (busy: boolean): Promise<unknown[]> => {
    const sim = new MachineFixture(5);
    const machine = sim.machine("a");
    const first = sim.boot(machine);
    if (busy) {
      const file = await sim.until(first.disk.open("file", "create"));
      for (let round = 0; round < 5; round++) await sim.until(file.writeAndSync([bytes("x")], 0));
      await sim.until(first.network.connect({ host: "a", port: 1 }, 10).catch(() => null));
    }
    machine.kill();
    const { random } = sim.boot(machine);
    return [first.random.uint64(), random.uint32(), random.uint64(), sim.boot(sim.machine("b")).random.uint32()];
  };
  const quiet = await drawn(false);
  assert.deepEqual(await drawn(true), quiet);
  assert.equal(new Set(quiet).size, 4);
});

test("a machine runs one process at a time, allows kill() and crash() while it is down, and keeps its wall clock across restarts", async () => {
  const sim = new MachineFixture();
  const machine = sim.machine("a");
  machine.kill();
  machine.crash();
  const { process, clock } = sim.boot(machine);
  assert.throws(() => sim.boot(machine), /a process is already running on a/);
  assert.equal(machine.process, process);
  let fired = 0;
  clock.after(10, () => fired++);
  machine.jump(20);
  await sim.timeline.run(0);
  assert.equal(fired, 1);
  assert.equal(clock.now(), 20);
  machine.wallShiftMs = 1000;
  machine.rate = 3;
  await sim.timeline.run(10);
  assert.equal(clock.now(), 50);
  process.kill();
  assert.equal(machine.process, null);
  machine.kill();
  assert.equal(sim.boot(machine).clock.wallClock(), 1_700_000_000_000 + 1050);
});
