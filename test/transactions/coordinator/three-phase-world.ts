/**
 * Simulates three participants in virtual time, with coordinators and recovery processes whose calls can be
 * intercepted.
 */
import assert from "node:assert/strict";
import { Quorate } from "../../../src/api/quorate.ts";
import { type MemoryClient, MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import type { GlobalTransactionOptions } from "../../../src/transactions/options.ts";
import { MemoryDatabase, MemoryParticipant } from "../../../src/transactions/testing/memory-participant.ts";
import { ThreePhaseRecovery } from "../../../src/transactions/three-phase/recovery.ts";

export interface Process extends MemoryClient {
  readonly q: Quorate;
  readonly a: MemoryParticipant;
  readonly b: MemoryParticipant;
  readonly c: MemoryParticipant;
  /** Writes a key at all three participants, and resolves to the transaction's name. */
  write(key?: string, options?: GlobalTransactionOptions): Promise<string>;
  recovery(...participants: MemoryParticipant[]): ThreePhaseRecovery;
  die(): void;
}

export class ThreePhaseWorld extends MemoryWorld {
  readonly a: MemoryDatabase = new MemoryDatabase("a");
  readonly b: MemoryDatabase = new MemoryDatabase("b");
  readonly c: MemoryDatabase = new MemoryDatabase("c");
  readonly databases: readonly MemoryDatabase[] = [this.a, this.b, this.c];

  spawn(): Process {
    const client = this.client();
    const q = new Quorate(client.store);
    const a = new MemoryParticipant(this.a, client.store.clock);
    const b = new MemoryParticipant(this.b, client.store.clock);
    const c = new MemoryParticipant(this.c, client.store.clock);
    return {
      ...client,
      q,
      a,
      b,
      c,
      write: (key = "key", options = {}) =>
        q.transaction(
          async (tx) => {
            await Promise.all([a, b, c].map((one) => tx.on(one).set(key, "value")));
            return tx.name;
          },
          { protocol: "3pc", ...options },
        ),
      recovery: (...participants) => new ThreePhaseRecovery(client.store, participants),
      die: () => {
        client.process.kill();
        for (const one of [a, b, c]) one.crash();
      },
    };
  }

  /** Leaves a transaction prepared everywhere and pre-committed at the given participants. Resolves to its name. */
  async orphan(preCommitted: readonly string[], key = "key"): Promise<string> {
    const one = this.spawn();
    for (const participant of [one.a, one.b, one.c]) {
      participant.commit = never;
      if (!preCommitted.includes(participant.name)) hangAfterVoting(participant);
    }
    void one.write(key);
    await this.advance(100);
    one.die();
    return this.a.inDoubt.at(-1) ?? assert.fail("participant a has no prepared transaction");
  }

  /** The state of a key at each participant. */
  states(key = "key"): string {
    const stateAt = ({ values, inDoubt }: MemoryDatabase): string => {
      if (values.has(key)) return "committed";
      return inDoubt.length > 0 ? "prepared" : "aborted";
    };
    return this.databases.map(stateAt).join(" ");
  }

  get records(): number {
    return this.databases.reduce((sum, { records }) => sum + records.size, 0);
  }
}

export function never(): Promise<never> {
  return new Promise(() => undefined);
}

/** Makes the participant hang after it has voted. Returns a function that repairs it. */
export function hangAfterVoting(participant: MemoryParticipant): () => void {
  const { records } = participant;
  const replace = records.replace.bind(records);
  const commit = participant.commit.bind(participant);
  records.replace = (name, expected, next, call) => (expected === null ? replace(name, null, next, call) : never());
  participant.commit = never;
  return () => {
    records.replace = replace;
    participant.commit = commit;
  };
}
