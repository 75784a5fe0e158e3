/**
 * Warns when a policy or an operator removes messages from Quorate's queues. AMQP does not reveal policies, so only
 * their effects can be observed.
 */
import { nodeClock } from "../../shared/node/clock.ts";
import type { Broker } from "./broker.ts";
import { warnAbout } from "./errors.ts";
import { type Layout, TICK_MS } from "./layout.ts";
import type { Topology } from "./topology.ts";

const CHECK_MS = 5_000;

export class LossDetector {
  readonly #broker: Broker;
  readonly #layout: Layout;
  readonly #topology: Topology;
  /** The number of delay levels that this client's delayed messages use, and a time by which all are due. */
  #delayed = { levels: 0, until: 0 };
  #isWatching = false;
  #deadBefore: Promise<number | null> | null = null;

  constructor(broker: Broker, layout: Layout, topology: Topology) {
    this.#broker = broker;
    this.#layout = layout;
    this.#topology = topology;
  }

  /**
   * Checks the delay queues until a message is due. They have no consumers, so an `expires` policy deletes them, and a
   * message would wait forever for a missing level.
   */
  watchDelay(levels: number): void {
    this.#delayed.levels = Math.max(this.#delayed.levels, levels);
    this.#delayed.until = Math.max(this.#delayed.until, nodeClock.now() + TICK_MS * 2 ** levels);
    if (this.#isWatching) return;
    this.#isWatching = true;
    nodeClock.after(CHECK_MS, () => void this.#checkDelays());
  }

  /**
   * Calls `add`, which returns null if it stored a dead letter, and warns if the queue has not grown. Concurrent calls
   * share one check, and keep their order.
   */
  async addingDeadLetter<T>(add: () => Promise<T | null>): Promise<T | null> {
    const count = (): Promise<number | null> => this.#topology.count(this.#layout.dead).catch(() => null);
    const isChecking = this.#deadBefore === null;
    try {
      const before = await (this.#deadBefore ??= count());
      const refusal = await add();
      if (isChecking && refusal === null && before !== null && before > 0 && (await count()) === before) {
        const problem =
          "did not grow with a new dead letter, so a max-length or message-ttl policy may be deleting old ones";
        warnAbout(
          this.#broker.progress.clock,
          this.#layout.describe(this.#layout.dead),
          `${problem}: exempt quorate.* queues from it`,
        );
      }
      return refusal;
    } finally {
      if (isChecking) this.#deadBefore = null;
    }
  }

  async #checkDelays(): Promise<void> {
    if (this.#broker.isClosing) return;
    // A failed check is repeated with the next one. The client's work reports an outage.
    await this.#topology.repairDelays(this.#delayed.levels).catch(() => undefined);
    if (nodeClock.now() < this.#delayed.until) {
      nodeClock.after(CHECK_MS, () => void this.#checkDelays());
      return;
    }
    this.#delayed = { levels: 0, until: 0 };
    this.#isWatching = false;
  }
}
