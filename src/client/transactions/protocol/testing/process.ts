/**
 * A process around a machine, as plain data: the machine's state, its disk, the writes that are under way with what waits
 * behind each, and its history. Both simulators run these; only they say when anything happens.
 */
import type { Effect, ProcessId } from "../machine.ts";
import { bitOf, emptyHistory, type History, withOutcome, withVote } from "./history.ts";
import {
  type Model,
  type ModelEvent,
  type ModelMachine,
  type ModelMessage,
  type ModelRecord,
  type ModelState,
  roleOf,
} from "./model.ts";

type ModelEffect = Effect<ModelMessage, ModelRecord>;

export interface PendingWrite {
  readonly record: ModelRecord;
  readonly forced: boolean;
  /** Carried out once this record, and those before it, are durable. */
  readonly deferred: readonly ModelEffect[];
}

export interface Process {
  /** Null: it is down. */
  readonly state: ModelState | null;
  readonly disk: unknown;
  readonly pending: readonly PendingWrite[];
  readonly history: History;
}

export interface Envelope {
  readonly from: ProcessId;
  readonly to: ProcessId;
  readonly message: ModelMessage;
}

/** What came of a step, besides the process itself. */
export interface Reaction {
  readonly process: Process;
  readonly sent: readonly Envelope[];
  /** A property that the step alone violates: its name, and what happened. */
  readonly fault: readonly [property: string, what: string] | null;
}

/** One process of a run: what stays the same in all its steps. */
export interface Host {
  readonly id: ProcessId;
  readonly model: Model;
  readonly machine: ModelMachine;
}

/** Before its first start. */
export function newProcess({ machine }: Host): Process {
  return { state: null, disk: machine.blank, pending: [], history: emptyHistory };
}

export function startProcess(host: Host, process: Process, now: number): Reaction {
  const { state, effects } = host.machine.recover(process.disk, now);
  return performEffects(host, { ...process, state }, effects);
}

/** @throws Error if it is down */
export function applyEvent(host: Host, process: Process, event: ModelEvent, now: number): Reaction {
  if (process.state === null) throw new Error(`${host.id} is down`);
  const { state, effects } = host.machine.step(process.state, event, now);
  const reaction = performEffects(host, { ...process, state, history: recordEvent(process.history, event) }, effects);
  const epoch = state.phase.epoch ?? 0;
  const isUsed = event.type === "begin" && (process.history.begun & bitOf(epoch)) !== 0;
  return isUsed ? { ...reaction, fault: ["epochs", `${host.id} begins epoch ${epoch} a second time`] } : reaction;
}

function recordEvent(history: History, event: ModelEvent): History {
  if (event.type === "begin") return { ...history, begins: history.begins + 1 };
  return event.type === "answered" ? withVote(history, event.epoch, event.vote) : history;
}

/** The oldest write is durable. */
export function syncOldestWrite(host: Host, process: Process): Reaction {
  const [oldest, ...pending] = process.pending;
  if (oldest === undefined) throw new Error(`${host.id} has nothing to sync`);
  const disk = host.machine.fold(process.disk, oldest.record);
  return performEffects(host, { ...process, disk, pending }, oldest.deferred);
}

/** What is not durable is gone. @param during the epoch under way, which goes on without this process */
export function crashProcess(process: Process, during: number): Process {
  const { disk, history } = process;
  return { state: null, disk, pending: [], history: { ...history, down: history.down | bitOf(during) } };
}

function performEffects(host: Host, before: Process, effects: readonly ModelEffect[]): Reaction {
  let process = before;
  let fault: Reaction["fault"] = null;
  const sent: Envelope[] = [];
  for (const effect of effects) {
    const { pending, history } = process;
    if (effect.type === "write") {
      process = { ...process, pending: [...pending, { record: effect.record, forced: effect.forced, deferred: [] }] };
      continue;
    }
    const barrier = pending.findLastIndex(({ forced }) => forced);
    const barrierWrite = pending[barrier];
    if (barrierWrite !== undefined) {
      // What waits already need not wait twice.
      if (barrierWrite.deferred.some((waiting) => isSame(waiting, effect))) continue;
      process = {
        ...process,
        pending: pending.with(barrier, { ...barrierWrite, deferred: [...barrierWrite.deferred, effect] }),
      };
    } else if (effect.type === "send") {
      const { to, message } = effect;
      sent.push({ from: host.id, to, message });
      process = { ...process, history: { ...history, begun: history.begun | bitOf(message.epoch) } };
      if (!host.model.canSend(roleOf(host.id), process.disk, message)) {
        fault ??= [
          "persist before send",
          `${host.id} sends ${describe(message)} to ${to} before the required record is durable`,
        ];
      }
    } else if (effect.type === "outcome") {
      process = { ...process, history: withOutcome(history, effect.epoch, effect.outcome) };
    }
  }
  return { process, sent, fault };
}

function isSame(a: ModelEffect, b: ModelEffect): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}

/** `vote(epoch 1, vote yes)` */
export function describe(message: ModelMessage): string {
  const parts = Object.entries(message).filter(([key]) => key !== "type");
  return `${message.type}(${parts.map(([key, value]) => `${key} ${String(value)}`).join(", ")})`;
}
