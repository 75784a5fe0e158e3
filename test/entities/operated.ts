/** Entities in the states that an operator must see, for the tests of the CLI, the dashboard and the incidents. */
import { eventually } from "../support/eventually.ts";

export function defineShop(q, options = {}) {
  const faults = { closeThrows: true };
  const wallets = q.entities.define("wallet", {
    initial: () => ({ cents: 0 }),
    methods: {
      deposit: (wallet, cents) => (wallet.state.cents += cents),
      charge(wallet, cents) {
        if (wallet.state.cents < cents) throw new RangeError("<b>insufficient</b> funds");
        wallet.state.cents -= cents;
      },
    },
    ...options,
  });
  const lots = q.entities.define("lot", {
    initial: () => ({ note: "" }),
    methods: {
      note: (lot, note) => void (lot.state.note = note),
      arm: (lot, delayMs) => lot.setAlarm("close", { delayMs }, "late"),
      disarm: (lot) => lot.clearAlarm("close"),
      bill: (lot, payer, cents) => void lot.send(wallets, payer).charge(cents),
    },
    alarms: {
      close() {
        if (faults.closeThrows) throw new Error("<i>no</i> winner");
      },
    },
    ...options,
  });
  return { wallets, lots, faults };
}

/** Leaves the lot `key` with a failing alarm and a failed message to the wallet "ada". The workers have stopped. */
export async function breakLot(q, key, note) {
  const { wallets, lots } = defineShop(q);
  await wallets.get("ada").deposit(5);
  await lots.get(key).note(note);
  await lots.get(key).bill("ada", 40);
  await lots.get(key).arm(1);
  await using _wallets = wallets.start();
  await using _lots = lots.start();
  const hasFailed = async () => {
    const { failed } = await q.tasks.type("wallet/sends").counts();
    const record = await q.kv.get(`entity/lot//state/${encodeURIComponent(key)}`);
    if (failed === 0 || !record.value.includes("failure")) throw new Error("not yet");
  };
  await eventually("the alarm and the message fail", hasFailed, { withinMs: 60_000 });
}
