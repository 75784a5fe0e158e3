import type { Connection, Environment, Listener } from "../../../environment.ts";
import type { VirtualMachine } from "../machine.ts";
import type { VirtualProcess } from "../process.ts";
import type { MachineFixture } from "./fixture.ts";

export interface ConnectionPair {
  readonly sim: MachineFixture;
  readonly machines: { readonly a: VirtualMachine; readonly b: VirtualMachine };
  readonly a: Environment & { process: VirtualProcess };
  readonly b: Environment & { process: VirtualProcess };
  /** Listens on port 1 of machine b. */
  readonly listener: Listener;
  /** The end on machine a, which dialled. */
  readonly near: Connection;
  /** The end on machine b, which accepted. */
  readonly far: Connection;
}

/** Boots two machines and opens a connection from a to b. */
export async function connectPair(sim: MachineFixture): Promise<ConnectionPair> {
  const machines = { a: sim.machine("a"), b: sim.machine("b") };
  const a = sim.boot(machines.a);
  const b = sim.boot(machines.b);
  const accepted = Promise.withResolvers<Connection>();
  const listener = await b.network.listen({ host: "b", port: 1 }, accepted.resolve);
  const near = await sim.until(a.network.connect(listener.address, 1000));
  return { sim, machines, a, b, listener, near, far: await sim.until(accepted.promise) };
}
