/**
 * Keeps a sleep or a timeout from ending while an open receive has an earlier message of `tx.send` on its way.
 *
 * The task is suspended meanwhile, until the delivery's notice or the next check. Only the intervals between checks count
 * toward the limit, so that a time without workers does not use it up.
 */

import { messageOf } from "../../../client/context/error-message.ts";
import { decodeJson } from "../../../client/kv/codec.ts";
import { clusterContext } from "../../../client/session/cluster-context.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { findDelivery, mayHaveDeliveries } from "../admin/messages/pending-deliveries.ts";
import { PATHS } from "../format/steps/step-format.ts";
import { encodeJson, NEVER } from "../format/task/record.ts";
import { sendingTypeOf } from "../format/task/sending-task.ts";
import { isTimer, type OpenWait, type WaitEnding } from "./log/waits.ts";
import type { StepRunnerParts } from "./run-parts.ts";

const MIN_CHECK_MS = 250;
const MAX_CHECK_MS = 30_000;
const REPORTED_MS = 60_000;
const MAX_WAIT_MS = 3_600_000;
const TIMEOUT_MS = 10_000;

type Endings<Wait> = readonly (readonly [Wait, WaitEnding])[];

export interface Review<Wait> {
  /** The endings before the first timer that must wait. */
  readonly endings: Endings<Wait>;
  /** Set if nothing can end before this has run. It resolves to whether the mailbox must be read again. */
  readonly check?: () => Promise<boolean>;
  /** Set if a timer waits for a delivery: when to review it again, in Unix milliseconds. */
  readonly checkAt?: number;
}

/** What holds the timers that are due from `sentAt` on. */
interface Obstacle {
  /** The wait starts anew when this changes. */
  readonly id: string;
  readonly sentAt: number;
  readonly description: string;
}

/** The value of `PATHS.deliveryWait`. */
interface StoredWait {
  readonly id: string;
  /** How long the timer will have waited at `checkAt`. */
  readonly waitedMs: number;
  readonly checkAt: number;
}

export class DeliveryWaits {
  readonly #parts: StepRunnerParts;
  readonly #isClosed: () => boolean;
  /** The last check. It covers the timers that were due by `dueAt`, beside receives with these names. */
  #checked = { names: "", dueAt: 0, heldFrom: NEVER, checkAt: 0 };

  constructor(parts: StepRunnerParts, isClosed: () => boolean) {
    this.#parts = parts;
    this.#isClosed = isClosed;
  }

  /** @param endings of `waits`, earliest first */
  review<Wait extends OpenWait>(waits: readonly Wait[], endings: Endings<Wait>, now: number): Review<Wait> {
    if (!endings.some(isTimer) || !mayHaveDeliveries(this.#parts.typeContext)) return { endings };
    const open = new Set(waits.flatMap(({ step }) => (step.kind === "receive" ? step.name : [])));
    if (open.size === 0) return { endings };
    const [names, checked] = [JSON.stringify([...open].sort()), this.#checked];
    const isCovered = ({ at }: WaitEnding): boolean => names === checked.names && at <= checked.dueAt;
    const held = endings.find((each) => isTimer(each) && !(isCovered(each[1]) && each[1].at < checked.heldFrom));
    if (held === undefined) return { endings };
    if (held !== endings[0]) return { endings: endings.slice(0, endings.indexOf(held)) };
    if (isCovered(held[1]) && now < checked.checkAt) return { endings: [], checkAt: checked.checkAt };
    const dueAt = (endings.findLast(isTimer) ?? held)[1].at;
    const check = async (): Promise<boolean> => {
      const { obstacle, isStale } = await this.#find(open, dueAt);
      const checkAt = obstacle === undefined || obstacle.sentAt > dueAt ? null : await this.#waitFor(obstacle, now);
      this.#checked = {
        names,
        dueAt,
        heldFrom: checkAt === null ? NEVER : (obstacle?.sentAt ?? 0),
        checkAt: checkAt ?? 0,
      };
      return isStale;
    };
    return { endings: [], check };
  }

  async #find(names: ReadonlySet<string>, dueAt: number): Promise<{ obstacle?: Obstacle; isStale: boolean }> {
    const { typeContext, delivery, log } = this.#parts;
    const { store, type } = typeContext;
    const unknown = (description: string): Obstacle => ({ id: String(dueAt), sentAt: 0, description });
    try {
      using ctx = clusterContext(store, { timeoutMs: TIMEOUT_MS, signal: delivery.signal });
      if ((await store.databaseServer?.inbox?.moveUpTo(dueAt, ctx.callOptions())) === false) {
        return { obstacle: unknown("earlier rows of the inbox, which may hold a message of tx.send"), isStale: false };
      }
      const found = await findDelivery(typeContext, delivery.value.id, names, ctx);
      const isStale = found !== null && found.totals !== log.data.get(PATHS.totals);
      if (found?.next === undefined) return { isStale };
      const { id, name, sentAt } = found.next;
      const task = `the task ${JSON.stringify(id)} of type ${JSON.stringify(sendingTypeOf(type))}`;
      const description = `the message ${JSON.stringify(name)} of tx.send (check ${task}, or cancel it)`;
      return { obstacle: { id, sentAt, description }, isStale };
    } catch (error) {
      return { obstacle: unknown(`a search for messages of tx.send (${messageOf(error)})`), isStale: false };
    }
  }

  /** Returns the time of the next check, or null if the wait has reached its limit. */
  async #waitFor({ id: cause, description }: Obstacle, now: number): Promise<number | null> {
    const { delivery, log } = this.#parts;
    if (this.#isClosed()) return now + MIN_CHECK_MS;
    // A retry has another message ID.
    const id = `${delivery.messageId} ${cause}`;
    const value = log.data.get(PATHS.deliveryWait);
    const stored = value === undefined ? undefined : (decodeJson(PATHS.deliveryWait, value) as StoredWait);
    const { waitedMs, checkAt } = stored?.id === id ? stored : { waitedMs: 0, checkAt: 0 };
    if (now < checkAt) return checkAt;
    if (waitedMs >= MAX_WAIT_MS) {
      this.#warn(`has waited an hour, and now ends without ${description}`, `${id} ended`);
      return null;
    }
    if (waitedMs >= REPORTED_MS) this.#warn(`is due, but waits up to an hour for ${description}`, "waits");
    const delayMs = Math.min(MAX_CHECK_MS, Math.max(MIN_CHECK_MS, Math.ceil(waitedMs / 2)));
    const next: StoredWait = { id, waitedMs: waitedMs + delayMs, checkAt: now + delayMs };
    await log.put(new Map([[PATHS.deliveryWait, encodeJson(next)]]));
    return next.checkAt;
  }

  #warn(problem: string, topic: string): void {
    const { typeContext, delivery } = this.#parts;
    const [taskType, taskId] = [typeContext.type, delivery.value.id];
    logOf(typeContext.store.clock).warnOnce(
      `task ${JSON.stringify(taskType)}: a timeout or sleep of the task ${taskId} ${problem}`,
      "QUORATE_NO_PROGRESS",
      `timeout ${topic} in task ${taskType}`,
      { taskType, taskId },
    );
  }
}

/** Returns the waits as a suspension sees them while a timer waits: none is due before the next check. */
export function postponed<Wait extends OpenWait>(waits: readonly Wait[], checkAt: number): Wait[] {
  return waits.map((wait) =>
    (wait.step.dueAt ?? NEVER) < checkAt ? { ...wait, step: { ...wait.step, dueAt: checkAt } } : wait,
  );
}
