/**
 * The entity type of the workload: accounts that move money by messages, alarms and transactions. Each client defines it in
 * the cluster and in a second store. A function returns the index of its run.
 */
import { Quorate } from "../../../api/quorate.ts";
import type { EntityType } from "../../../entities/entity-type.ts";
import type { Entity } from "../../../entities/types.ts";
import { storeParticipant } from "../../../transactions/store/store-participant.ts";
import type { EndedTask } from "../../../work/tasks/format/task/ending-notice.ts";
import type { ClientContext } from "../recipes/client-context.ts";
import { PrefixedStore, STORE_PREFIX } from "../transactions/prefixed-store.ts";
import { type AccountState, ENTITY_NAME, type EntityHistory, NO_RUN, OPENING_BALANCE, type Run } from "./history.ts";

interface AccountMethods {
  look(operation: string): number;
  add(operation: string, amount: number): number;
  pay(operation: string, to: string, amounts: readonly number[]): number;
  remind(operation: string, to: string, delayMs: number): number;
  forget(operation: string, alarm: string): number;
  receive(message: string, amount: number): number;
}

export type Accounts = EntityType<AccountState, AccountMethods>;
type Account = Entity<AccountState, "ring">;

export const STORE_PREFIXES: readonly string[] = ["", STORE_PREFIX];
const REFUSED_MESSAGE = /<(.+)> is refused/;

/** What a method throws. */
export class Refusal extends Error {
  readonly run: number;

  constructor({ index, operation }: Run) {
    super(`<${operation}> is refused`);
    this.run = index;
  }
}

/** Returns the client's types by the prefixes of their stores. The first use starts their workers. */
export function accountsOf(ctx: ClientContext): ReadonlyMap<string, Accounts> {
  return ctx.cached("accounts", () => {
    const { quorate, shared } = ctx;
    const store = new PrefixedStore(quorate.store, () => ctx.sleep(shared.plan.entities?.annexMs ?? 0));
    const options = { sessionTtlMs: shared.plan.ttlMs, outageTimeoutMs: Number.POSITIVE_INFINITY };
    const annex = new Quorate(store, options);
    quorate.transactions.use(storeParticipant("annex", annex.kv));
    return new Map(
      STORE_PREFIXES.map((prefix) => [prefix, startAccounts(ctx, prefix === "" ? quorate : annex, prefix)]),
    );
  });
}

function startAccounts({ shared, incarnation }: ClientContext, quorate: Quorate, prefix: string): Accounts {
  const history = shared.entities;
  const notices = quorate.tasks.type<number | EndedTask, void>("notice", { attempts: 1_000 });
  const begin = ({ key, state, now }: Account, kind: Run["kind"], operation: string): Run => {
    const [index, account, parent] = [history.runs.length, prefix + key, state.head];
    const run = { index, account, operation, kind, parent, now, alarms: [], messages: [], hasTask: false };
    history.runs.push(run);
    return run;
  };
  const send = (account: Account, run: Run, to: string, amounts: readonly number[]): number => {
    for (const [at, amount] of amounts.entries()) {
      const name = `message ${at} of run ${run.index}`;
      run.messages.push({ name, to: prefix + to });
      account.send(accounts, to).receive(name, amount);
    }
    return change(account, run, -amounts.reduce((sum, amount) => sum + amount, 0));
  };
  const accounts = quorate.entities.define(ENTITY_NAME, {
    initial: (): AccountState => ({ balance: OPENING_BALANCE, head: NO_RUN }),
    whenMessageFails: notices,
    methods: {
      look: (account, operation: string): number => begin(account, "call", operation).index,
      add: (account, operation: string, amount: number): number =>
        change(account, begin(account, "call", operation), amount),
      pay(account, operation: string, to: string, amounts: readonly number[]): number {
        const run = begin(account, "call", operation);
        run.hasTask = amounts.length === 1;
        if (run.hasTask) account.submit(notices, run.index);
        return send(account, run, to, amounts);
      },
      remind(account, operation: string, to: string, delayMs: number): number {
        const run = begin(account, "call", operation);
        setAlarm(account, run, to, delayMs);
        return change(account, run, 0);
      },
      forget(account, operation: string, alarm: string): number {
        const run = begin(account, "call", operation);
        account.clearAlarm("ring", { id: alarm });
        run.alarms.push({ name: alarm, at: null });
        return change(account, run, 0);
      },
      receive(account, message: string, amount: number): number {
        const run = begin(account, "message", message);
        // Only a message without money may fail. Another state may accept it, so a stale worker could still apply it.
        if (amount === 0 && account.state.head % 2 === 0) throw new Refusal(run);
        return change(account, run, amount);
      },
    },
    alarms: {
      ring(account, name: string, to: string): number {
        const run = begin(account, "alarm", name);
        // It is already due, so it too must run before any call.
        if (run.index % 4 === 0) setAlarm(account, run, to, 0);
        return send(account, run, to, account.state.balance > 0 ? [1] : []);
      },
    },
  });
  for (const worker of [accounts.start(), notices.work((notice, { id }) => recordNotice(history, notice, id))])
    worker.ended.catch((error: unknown) => shared.reportUnexpected(incarnation, "a worker of entities", error));
  return accounts;
}

/** It throws after the change, which must then not be stored. */
function change({ state }: Account, run: Run, amount: number): number {
  state.head = run.index;
  state.balance += amount;
  if (state.balance < 0) throw new Refusal(run);
  return run.index;
}

function setAlarm(account: Account, run: Run, to: string, delayMs: number): void {
  const name = `the alarm of run ${run.index}`;
  account.setAlarm("ring", { id: name, delayMs }, name, to);
  run.alarms.push({ name, at: account.now + delayMs });
}

function recordNotice(history: EntityHistory, notice: number | EndedTask, id: string): void {
  if (typeof notice === "number") history.tasks.set(notice, (history.tasks.get(notice) ?? new Set<string>()).add(id));
  else history.failedMessages.add(REFUSED_MESSAGE.exec(notice.reason ?? "")?.[1] ?? `${notice.reason}`);
}
