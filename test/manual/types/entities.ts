/** Type tests of entities. `npm run types` checks this file; it is never run. */
import type { Entity, EntityType, Quorate } from "../../../src/index.ts";
import { typeOf } from "./type-of.ts";

declare const q: Quorate;

interface Lot {
  best: number;
  bidder: string;
}

const mail = q.tasks.type<string, void>("mail");
const wallets = q.entities.define("wallet", {
  initial: () => 0,
  methods: { charge: (wallet, cents: number) => (wallet.state -= cents) },
});

const bestOf = (lot: Entity<Lot>): number => lot.state.best;
// @ts-expect-error the type does not name the alarm
const unnamed = (lot: Entity<Lot>): void => lot.setAlarm("remind", { delayMs: 1 });
const remind = (lot: Entity<Lot, "remind">): void => lot.setAlarm("remind", { at: new Date() });
const extend = (lot: Entity<Lot, { close: [winner: string] }>): void => {
  lot.setAlarm("close", { delayMs: 1 }, lot.state.bidder);
  // @ts-expect-error the winner is a string
  lot.setAlarm("close", { delayMs: 1 }, 1);
};

const lots = q.entities.define("lot", {
  createdBy: ["bid"],
  initial: (): Lot => ({ best: 0, bidder: "" }),
  methods: {
    bid(lot, bidder: string, best: number) {
      if (best <= bestOf(lot)) return false;
      lot.state = { ...lot.state, best, bidder };
      lot.setAlarm("close", { delayMs: 10_000 }, bidder);
      remind(lot);
      unnamed(lot);
      extend(lot);
      return true;
    },
    raise: (lot, by = 1) => (lot.state.best += by),
    postpone: (lot, delayMs: number) => lot.setAlarm("remind", { delayMs, id: 7 }),
    mistakes(lot) {
      // @ts-expect-error the winner is a string
      lot.setAlarm("close", { delayMs: 1 }, 5);
      // @ts-expect-error the winner is missing
      lot.setAlarm("close", { delayMs: 1 });
      // @ts-expect-error there is no such alarm
      lot.setAlarm("clse", { delayMs: 1 }, "ada");
      // @ts-expect-error there is no such alarm
      lot.clearAlarm("clse");
      // @ts-expect-error it has two times
      lot.setAlarm("remind", { delayMs: 1, at: 1 });
      // @ts-expect-error the input is a string
      lot.submit(mail, 5);
      // @ts-expect-error the amount is a number
      lot.send(wallets, "ada").charge("5");
      // @ts-expect-error a method has no `this`
      this.raise(lot);
    },
  },
  alarms: {
    close(lot, winner: string) {
      lot.submit(mail, winner, { delayMs: 5 });
      lot.send(wallets, winner).charge(lot.state.best);
      lot.send(lots, "next").bid(winner, 1);
      // @ts-expect-error it takes no argument
      lot.setAlarm("remind", { delayMs: 1 }, winner);
    },
    remind() {},
  },
});

typeOf(lots.get("7", { callId: "a" }).bid("ada", 40)).is<Promise<boolean>>(true);
typeOf(lots.get("7").raise()).is<Promise<number>>(true);
typeOf(lots.read("7")).is<Promise<Lot | null>>(true);
typeOf(q.transaction((tx) => tx.on(wallets).get("ada").charge(1))).is<Promise<number>>(true);
// @ts-expect-error the amount is a number
void lots.get("7").bid("ada", "40");
// @ts-expect-error an alarm is no method
void lots.get("7").close("ada");
// @ts-expect-error a call in a transaction takes no ID
void q.transaction((tx) => tx.on(wallets).get("ada", { callId: "a" }).charge(1));

q.tasks.define("order", async (cents: number, task) => {
  await wallets.get("ada", { callId: task }).charge(cents);
  await task.step("charge", (step) => wallets.get("ada", { callId: step }).charge(cents));
});

// @ts-expect-error there is no such method
q.entities.define("a", { initial: () => 0, methods: { open() {} }, createdBy: ["opn"] });
// @ts-expect-error a method is synchronous
q.entities.define("a", { initial: () => 0, methods: { open: async (entity) => entity.state } });

// Neither an annotated result nor an annotated method takes the types from the other methods.
const counters: EntityType<number, { add(amount: number): number }> = q.entities.define("counter", {
  initial: () => 0,
  methods: { add: (counter, amount: number) => (counter.state += amount) },
});
typeOf(counters.get("a").add(1)).is<Promise<number>>(true);
q.entities.define("a", {
  initial: (): Lot => ({ best: 0, bidder: "" }),
  methods: { best: bestOf, open: (lot) => lot.setAlarm("close", { delayMs: 1 }) },
  alarms: { close: (lot) => lot.delete() },
});
