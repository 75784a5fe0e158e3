/** Warns of alarms and messages that no process runs. For each task type, the client checks one of its own tasks at a time. */
import type { Store } from "../../client/connection/store.ts";
import { hasKeys } from "../../client/kv/list-names.ts";
import type { Scheduled } from "../../environment.ts";
import { inBackground } from "../../shared/arguments/background.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import type { StagedEffect } from "../calls/staged-effects.ts";

/** Longer than a deploy leaves a type without workers. */
export const OVERDUE_MS = 30_000;
const TIMEOUT_MS = 10_000;

export interface Written {
  readonly effects: readonly StagedEffect[];
  readonly unattended: { readonly name: string; readonly lateMs: number } | undefined;
}

export class OverdueCheck {
  readonly #store: Store;
  readonly #checks = new Map<string, { readonly at: number; readonly timer: Scheduled }>();

  constructor(store: Store) {
    this.#store = store;
  }

  /** @param name the entity type that was written */
  afterWrite(name: string, { effects, unattended }: Written): void {
    const { clock } = this.#store;
    if (unattended !== undefined && unattended.lateMs >= OVERDUE_MS) {
      const alarm = `the alarm ${JSON.stringify(unattended.name)}`;
      const problem = `${alarm} was overdue by ${Math.round(unattended.lateMs / 1_000)} s when a call ran it`;
      warnOverdue(
        this.#store,
        name,
        `${problem}: call start() in a process that keeps running, or raise its concurrency`,
      );
    }
    for (const staged of effects) {
      const { type, options, runBy } = staged.effect;
      if (runBy === undefined) continue;
      const at = (options.runAt?.getTime() ?? clock.wallClock()) + OVERDUE_MS;
      const pending = this.#checks.get(type.name);
      if (pending !== undefined && pending.at <= at) continue;
      pending?.timer.cancel();
      const check = (): void => {
        this.#checks.delete(type.name);
        // The client reports an outage itself, and a role may lack the permission.
        this.#check(staged, runBy).catch(() => undefined);
      };
      this.#checks.set(type.name, { at, timer: clock.after(Math.max(0, at - clock.wallClock()), check) });
    }
  }

  close(): void {
    for (const { timer } of this.#checks.values()) timer.cancel();
    this.#checks.clear();
  }

  async #check({ effect: { type, messageId }, taskId }: StagedEffect, name: string): Promise<void> {
    const call = inBackground({ timeoutMs: TIMEOUT_MS });
    if (await hasKeys(this.#store, type.childType.typeContext.layout.consumers, call)) return;
    const state = (await type.handle(taskId).status(call))?.state;
    if (state !== "waiting" && state !== "blocked") return;
    const problem = `${messageId === undefined ? "an alarm" : "a message"} is overdue, and no process has called start()`;
    warnOverdue(this.#store, name, `${problem}: call it in a process that keeps running`);
  }
}

function warnOverdue({ clock }: Store, name: string, problem: string): void {
  const subject = `entities ${JSON.stringify(name)}`;
  logOf(clock).warnOnce(`${subject}: ${problem}`, "QUORATE_ENTITY_OVERDUE", subject);
}
