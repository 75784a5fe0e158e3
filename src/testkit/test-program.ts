import * as is from "../shared/arguments/rules.ts";
import type { ClientProcess } from "../simulator/cluster/client-processes/client-process.ts";

/**
 * The simulated process of a test cluster's client, on its own machine. Pausing or killing it affects the library's
 * timers and connections; the test's own code keeps running.
 */
export class TestProgram {
  readonly #program: ClientProcess;

  /** @internal Created by `TestCluster`. */
  constructor(program: ClientProcess) {
    this.#program = program;
  }

  /** The client's name: `p1`, `p2`, … in connection order. */
  get name(): string {
    return this.#program.name;
  }

  /**
   * Pauses the client, like SIGSTOP or a long garbage collection: it receives no messages and renews no leases. If a
   * session's lease expires meanwhile, the `signal` and `held` properties of its locks report the loss as soon as the
   * client resumes.
   */
  pause(): void {
    this.#program.incarnation?.process.pause();
  }

  /** Resumes a paused client. */
  resume(): void {
    this.#program.incarnation?.process.resume();
  }

  /** Kills the client, like `kill -9`. Its calls get no response, and its locks are released when its lease expires. */
  kill(): void {
    this.#program.kill();
  }

  /** @internal Sets the client's wall clock ahead of virtual time. */
  shiftWallClock(ms: number): void {
    this.#program.machine.wallShiftMs = ms;
  }

  /** Speed of the client's clock relative to virtual time, for simulating clock drift. Default: 1. */
  get clockRate(): number {
    return this.#program.machine.rate;
  }

  set clockRate(rate: number) {
    this.#program.machine.rate = is.numeric("a finite number above 0", (n) => n > 0 && n < Infinity)(
      rate,
      "program",
      "clockRate",
    );
  }
}
