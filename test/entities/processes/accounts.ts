/** Accounts that record the ID of each payment that leaves or reaches them, so that a lost or repeated one shows. */
export const KEYS = ["a", "b", "c", "d"];
export const START_CENTS = 1_000;

export function defineAccounts(q) {
  const debit = (account, id) => {
    account.state.cents -= 1;
    account.state.debits.push(id);
  };
  const accounts = q.entities.define("account", {
    initial: () => ({ cents: START_CENTS, debits: [], credits: [] }),
    methods: {
      debit,
      credit(account, id) {
        account.state.cents += 1;
        account.state.credits.push(id);
      },
      pay(account, id, to) {
        debit(account, id);
        account.send(accounts, to).credit(id);
      },
      payLater(account, id, to, delayMs) {
        debit(account, id);
        account.setAlarm("pay", { id, delayMs }, id, to);
      },
    },
    alarms: { pay: (account, id, to) => void account.send(accounts, to).credit(id) },
  });
  return accounts;
}
