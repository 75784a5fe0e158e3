/**
 * A simulated process that hosts a state machine. It is plain data: the machine's state, its disk, the pending writes
 * with the effects that wait for each, and its history. The exhaustive and randomized simulators both use it, and
 * control all scheduling.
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
  /** Effects to perform once this record and all earlier ones are durable. */
  readonly deferred: readonly ModelEffect[];
}

export interface Process {
  /** Null while the process is down. */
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

/** The result of a step: the new process state, the messages sent and any violation. */
export interface Reaction {
  readonly process: Process;
  readonly sent: readonly Envelope[];
  /** The name and description of a property that this step violates, or null. */
  readonly fault: readonly [property: string, description: string] | null;
}

/** The parts of a process that stay constant during a run. */
export interface Host {
  readonly id: ProcessId;
  readonly model: Model;
  readonly machine: ModelMachine;
}

/** Returns a process that has never been started. */
export function newProcess({ machine }: Host): Process {
  return { state: null, disk: machine.blank, pending: [], history: emptyHistory };
}

export function startProcess(host: Host, process: Process, now: number): Reaction {
  const { state, effects } = host.machine.recover(process.disk, now);
  return performEffects(host, { ...process, state }, effects);
}

/**
 * Passes an event to the machine and performs its effects.
 * @throws Error if the process is down
 */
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

/** Makes the oldest pending write durable, and performs the effects that waited for it. */
export function syncOldestWrite(host: Host, process: Process): Reaction {
  const [oldest, ...pending] = process.pending;
  if (oldest === undefined) throw new Error(`${host.id} has nothing to sync`);
  const disk = host.machine.fold(process.disk, oldest.record);
  return performEffects(host, { ...process, disk, pending }, oldest.deferred);
}

/**
 * Crashes the process, discarding everything that is not durable.
 * @param during the epoch in progress at the crash
 */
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
      // Do not queue an effect that is already waiting for this write.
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

/** Formats a message, such as `vote(epoch 1, vote yes)`. */
export function describe(message: ModelMessage): string {
  const parts = Object.entries(message).filter(([key]) => key !== "type");
  return `${message.type}(${parts.map(([key, value]) => `${key} ${String(value)}`).join(", ")})`;
}
