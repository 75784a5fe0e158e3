/** A task type that gets the messages of `tx.send`, in virtual time and without an inbox. */
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { OperationContext } from "../../src/client/context/operation-context.ts";
import { transactWith } from "../../src/transactions/store/staged-writes.ts";
import { TransactionMessage } from "../../src/work/tasks/sending-tasks.ts";

export const MINUTE = 60_000;

/** Collects messages until "end". With `continues`, it forgets their IDs after each. */
export async function collect({ received = [], continues = false }, task) {
  for (let next = await task.receive("m"); next !== "end"; next = await task.receive("m")) {
    received = [...received, next];
    if (continues) return await task.continueWith({ received, continues });
  }
  return received;
}

export function setUp(seed = 1, typeOptions = {}) {
  const world = new MemoryWorld(seed);
  const run = (promise) => world.runUntil(promise);
  const q = new Quorate(world.client().store);
  const [orders, sendings] = [q.tasks.type("order", typeOptions), q.tasks.type("order/tx.send")];
  /** The wall clock of a new client would start from the beginning. */
  const newClient = () => {
    const client = world.client();
    client.rate.wallShiftMs = q.store.clock.wallClock() - client.store.clock.wallClock();
    return client;
  };
  /** Writes what the row of a committed `tx.send` holds. */
  const send = async (id, value, { name = "m", ...options } = {}) => {
    const message = new TransactionMessage(orders.handle(id).typeContext, id, name, value, options);
    const add = async (write) => {
      using ctx = new OperationContext(q.store.clock, {});
      await transactWith(q.store, { compare: [], success: [], failure: [] }, [write], ctx);
      return null;
    };
    const staging = message.announcedIn({ run: (call) => call(), add });
    return await run(
      sendings.joinTransaction(() => staging).submit(message.input, { key: id, labels: message.labels }),
    );
  };
  /** `onDelivery` runs when a write has stored a message, before the worker gets the response. */
  const startWorker = (onDelivery, handler = collect) => {
    const client = newClient();
    const txn = client.store.txn.bind(client.store);
    client.store.txn = async (request, options) => {
      const result = await txn(request, options);
      const text = JSON.stringify(request.success, (_, value) => (typeof value === "bigint" ? 0 : value));
      if (result.succeeded && text.includes('\\"sent\\"')) await onDelivery?.(client);
      return result;
    };
    return new Quorate(client.store).tasks.type("order").work(handler);
  };
  const received = async (id) => {
    await send(id, "end");
    return await run(orders.handle(id).result());
  };
  return { world, run, q, orders, sendings, send, newClient, startWorker, received };
}

export function warningsIn(t) {
  const { mock } = t.mock.method(process, "emitWarning", () => undefined);
  return () => mock.calls.map((call) => call.arguments[0]);
}
