/** Runs one transaction with two participants directly on a protocol's state machines, with one injected failure. */
import type { Model, ModelVote } from "../../../src/transactions/protocol/testing/model.ts";
import { coordinatorId, participantIds } from "../../../src/transactions/protocol/testing/model.ts";
import {
  applyEvent,
  crashProcess,
  type Envelope,
  type Host,
  newProcess,
  type Process,
  startProcess,
  syncOldestWrite,
} from "../../../src/transactions/protocol/testing/process.ts";

/**
 * The failure to inject. `in` names a phase of the state machine. A process crashes on entering that phase, before it
 * sends any message.
 */
export interface Failure {
  readonly refuses?: string;
  readonly dies?: { readonly process: string; readonly in: string; readonly restartAfterMs: number | null };
  /** Partitions the coordinator from the participants when the coordinator enters the given phase. */
  readonly partition?: { readonly in: string; readonly healsAfterMs: number };
}

const TIMES = { resourceTimeoutMs: 100, voteTimeoutMs: 400, resendMs: 50 };
const RUN_MS = 5_000;
const LATENCY_MS = 2;
const EPOCH_1 = 1 << 1;

export class ProtocolRun {
  readonly #model: Model;
  readonly #failure: Failure;
  readonly #hosts = new Map<string, Host>();
  readonly #processes = new Map<string, Process>();
  readonly #restartTimes = new Map<string, number>();
  #inFlight: { readonly at: number; readonly envelope: Envelope }[] = [];
  #now = 0;
  #partitionedAt: number | null = null;
  #hasDied = false;

  constructor(model: Model, failure: Failure) {
    this.#model = model;
    this.#failure = failure;
    for (const id of [coordinatorId, ...participantIds(2)]) {
      const host = { id, model, machine: model.machineOf(id, TIMES) };
      this.#hosts.set(id, host);
      this.#settle(id, startProcess(host, newProcess(host), 0).process, []);
    }
  }

  /** Runs the transaction and returns its outcome as text for the documentation table. */
  run(): string {
    const [first = "", second = ""] = participantIds(2);
    this.#feed(coordinatorId, { type: "begin", participants: [first, second] });
    for (; this.#now < RUN_MS; this.#now++) {
      for (const [id, at] of this.#restartTimes) if (this.#now >= at) this.#restart(id);
      const due = this.#inFlight.filter(({ at }) => at <= this.#now);
      this.#inFlight = this.#inFlight.filter(({ at }) => at > this.#now);
      for (const { envelope } of due) this.#deliver(envelope);
      for (const id of this.#hosts.keys()) this.#feed(id, { type: "tick" });
    }
    return this.#outcome();
  }

  #deliver({ from, to, message }: Envelope): void {
    const { partition } = this.#failure;
    const crossesPartition = from === coordinatorId || to === coordinatorId;
    const isPartitioned =
      this.#partitionedAt !== null && this.#now < this.#partitionedAt + (partition?.healsAfterMs ?? 0);
    if (!(isPartitioned && crossesPartition)) this.#feed(to, { type: "message", from, message });
  }

  #feed(id: string, event: Parameters<typeof applyEvent>[2]): void {
    const host = this.#hosts.get(id);
    const process = this.#processes.get(id);
    if (host === undefined || process === undefined || process.state === null) return;
    const before = process.state.phase.name;
    const { process: after, sent } = applyEvent(host, process, event, this.#now);
    this.#settle(id, after, sent);
    const state = this.#processes.get(id)?.state ?? null;
    if (state !== null && before !== "voting" && state.phase.name === "voting") {
      const vote: ModelVote = this.#failure.refuses === id ? "no" : "yes";
      this.#feed(id, { type: "answered", epoch: state.phase.epoch ?? 0, vote });
    }
  }

  /**
   * Makes the process's pending writes durable and sends its messages. If the failure is due in this phase, either
   * crashes the process and drops the messages, or starts the partition.
   */
  #settle(id: string, first: Process, outgoing: readonly Envelope[]): void {
    const host = this.#hosts.get(id);
    if (host === undefined) return;
    const { dies, partition } = this.#failure;
    const phase = first.state === null ? "" : this.#model.phaseOf(first.state);
    let process = first;
    const sent = [...outgoing];
    while (process.pending.length > 0) {
      const reaction = syncOldestWrite(host, process);
      process = reaction.process;
      sent.push(...reaction.sent);
    }
    if (dies?.process === id && dies.in === phase && !this.#hasDied) {
      this.#hasDied = true;
      if (dies.restartAfterMs !== null) this.#restartTimes.set(id, this.#now + dies.restartAfterMs);
      this.#processes.set(id, crashProcess(process, 1));
      return;
    }
    if (partition?.in === phase && id === coordinatorId) this.#partitionedAt ??= this.#now;
    this.#processes.set(id, process);
    this.#inFlight.push(...sent.map((envelope) => ({ at: this.#now + LATENCY_MS, envelope })));
  }

  #restart(id: string): void {
    this.#restartTimes.delete(id);
    const host = this.#hosts.get(id);
    const process = this.#processes.get(id);
    if (host === undefined || process === undefined) return;
    const { process: after, sent } = startProcess(host, process, this.#now);
    this.#settle(id, after, sent);
  }

  #outcome(): string {
    const finalStates = [...this.#processes].map(([id, { state, history }]) => ({
      id,
      isCommitted: (history.committed & EPOCH_1) !== 0,
      isAborted: (history.aborted & EPOCH_1) !== 0,
      isInDoubt: state !== null && id !== coordinatorId && this.#model.inDoubt(state),
      isUp: state !== null,
    }));
    const rolesWhere = (wanted: (end: (typeof finalStates)[number]) => boolean): string =>
      finalStates
        .filter(wanted)
        .map(({ id }) => (id === coordinatorId ? "coordinator" : "participant"))
        .join(", ");
    const committed = rolesWhere(({ isCommitted }) => isCommitted);
    const aborted = rolesWhere(({ isAborted }) => isAborted);
    if (committed !== "" && aborted !== "") return "**inconsistent**";
    if (finalStates.some(({ isInDoubt }) => isInDoubt)) return "**blocked**";
    return committed === "" ? "aborted" : "committed";
  }
}
