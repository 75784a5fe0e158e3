/** Sends messages while servers fail and consumer processes are killed, and checks that no confirmed one is lost. */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { json } from "../../../src/client/kv/codec.ts";
import { ChildClient } from "../conformance/child-client.ts";
import type { Address } from "../conformance/fixture.ts";
import { type Channel, openChannel } from "./channel.ts";
import { connectTo, type Kind, type MessageClient } from "./fixture.ts";
import { Ledger, type SoakReport } from "./ledger.ts";
import { countsBecome, isConfirmed, LIMIT } from "./steps.ts";

const WORKER = new URL("./programs/worker.ts", import.meta.url);
const STALL_MS = 180_000;

export interface SoakOptions extends Address {
  readonly kind: Kind;
  /** The module that exports `connect`. */
  readonly module: URL;
  /** The minimum number of confirmed messages; default 100,000. */
  readonly messages?: number;
  /**
   * The faults to inject under load, in order. Each is combined with killing a consumer. The cluster must be able to
   * recover after each.
   */
  readonly faults: readonly (() => unknown)[];
}

export function openSoakChannel(client: MessageClient, kind: Kind): Channel<number> {
  return openChannel(client, kind, "soak", { codec: json<number>(), attempts: 100, partitions: 6 });
}

export async function soak({
  kind,
  module,
  url,
  options,
  messages = 100_000,
  faults,
}: SoakOptions): Promise<SoakReport> {
  const address = { url, options: { connectTimeoutMs: LIMIT.timeoutMs, ...options } };
  await using resources = new AsyncDisposableStack();
  const channel = openSoakChannel(resources.use(await connectTo(module, address)), kind);
  await countsBecome(channel, 0);
  const ledger = new Ledger();
  const errors: unknown[] = [];
  const perPhase = Math.ceil(messages / (faults.length + 1));
  let target = 0;
  let sending = true;
  resources.defer(() => {
    sending = false;
  });

  function startWorker(): ChildClient<number[]> {
    const worker = resources.use(new ChildClient<number[]>(WORKER, module, address, [kind]));
    const read = async (): Promise<void> => {
      for await (const values of worker.reports()) for (const value of values) ledger.handle(value);
    };
    read().catch((error: unknown) => errors.push(error));
    return worker;
  }

  async function sendOne(): Promise<void> {
    const value = ledger.next();
    const options = kind === "topic" ? { ...LIMIT, key: String(value % 1_000) } : LIMIT;
    if (await isConfirmed(channel.send(value, options))) ledger.confirm(value);
  }

  /**
   * Sends messages. After reaching the target count it slows down but continues, so that sends are in flight even
   * during a long fault.
   */
  async function send(): Promise<void> {
    while (sending) {
      const behind = ledger.report.confirmed < target;
      await Promise.all([delay(behind ? 10 : 100), ...Array.from({ length: behind ? 200 : 2 }, sendOne)]);
    }
  }

  async function until(description: string, condition: (report: SoakReport) => boolean): Promise<void> {
    const deadline = performance.now() + STALL_MS;
    do {
      await delay(10);
      if (errors.length > 0) throw errors[0];
      assert.ok(
        performance.now() < deadline,
        `timed out waiting until ${description}: ${JSON.stringify(ledger.report)}`,
      );
    } while (!condition(ledger.report));
  }

  const workers = [startWorker(), startWorker()];
  const senders = Array.from({ length: 4 }, () => send().catch((error: unknown) => errors.push(error)));
  for (const [index, fault] of faults.entries()) {
    const { confirmed: before } = ledger.report;
    // Without this wait, the phase's messages would all be sent while the consumers are still recovering.
    await until(`consumers catch up before fault ${index}`, ({ handled }) => handled > before);
    target = ledger.report.confirmed + perPhase;
    await until(`messages flow before fault ${index}`, ({ confirmed }) => confirmed >= target - perPhase / 2);
    workers.shift()?.signal("SIGKILL");
    await fault();
    workers.push(startWorker());
    await until(`sends resume after fault ${index}`, ({ confirmed }) => confirmed >= target);
  }
  target = ledger.report.confirmed + perPhase;
  await until("all messages are confirmed", ({ confirmed }) => confirmed >= target);
  sending = false;
  await Promise.all(senders);
  await until("every confirmed message is handled", ({ missing }) => missing === 0);
  await countsBecome(channel, 0);
  assert.deepEqual(errors, []);
  return ledger.report;
}
