/**
 * What all of a client's handles of one task type share, whatever their options. Each handle has it in its
 * `TaskTypeContext`. It can be collected once no handle, worker or call refers to it (`SharedTable`).
 */

import type { Store } from "../../../client/connection/store.ts";
import type { CallerScope } from "../../../client/context/guesses/caller-scope.ts";
import { KeyedQueue } from "../../../client/context/keyed-queue.ts";
import { describeNamed } from "../../../client/kv/names.ts";
import { OrderedIds } from "../../../client/kv/ordered-ids.ts";
import { SharedTable } from "../../../client/session/shared-state.ts";
import type { TtlLeases } from "../../../client/session/ttl-leases.ts";
import { HandlerState } from "../../handlers/handler-state.ts";
import { QueueState } from "../../queue/queue-state.ts";
import type { Layout } from "../../storage/layout.ts";
import { CompletionWatcher } from "./completion-watcher.ts";
import { DeadlineLeases } from "./deadline-leases.ts";
import type { WhenEnded } from "./options/when-ended.ts";
import type { StartReads, UniqueLookups } from "./unique-lookups.ts";
import type { WaitingRelays } from "./waiting-relays.ts";

/** How far the comparison of one set of options with the workers' has got (`producer-check.ts`). */
export interface ProducerCheckState {
  /** Set once the client has started a worker with these options, which compares itself with the others. */
  hasWorker: boolean;
  checkedAt: number | null;
  /** The submissions since then. */
  calls: number;
}

/** The step results that were found in the archives of finished tasks (`../admin/listing/named-steps.ts`). */
export interface ArchivedResults {
  /** Oldest entry first. */
  readonly cache: Map<string, readonly unknown[]>;
  lastRead: Promise<unknown>;
}

export class TaskTypeState {
  readonly completions: CompletionWatcher;
  readonly deadlines: DeadlineLeases;
  /** The leases that retain finished tasks, by `keepMs`. */
  readonly resultLeases: SharedTable<TtlLeases> = new SharedTable();
  /** By the options that they compare. */
  readonly producerChecks: SharedTable<ProducerCheckState> = new SharedTable();
  /** By task. A client's sends take turns, which keeps their order and avoids conflicts. */
  readonly sends: KeyedQueue = new KeyedQueue();
  /** The waits of the type's handlers for tasks of the same type. */
  readonly handlerWaits: Set<{ readonly handler: CallerScope }> = new Set();
  /** How often each attempt has returned to the queue after an error of the store. */
  readonly returnCounts: Map<string, number> = new Map();
  readonly archivedResults: ArchivedResults = { cache: new Map(), lastRead: Promise.resolve() };
  /** The write that is taking each free unique key. All others with that key wait for it, and then read together. */
  readonly uniqueWrites: Map<string, Promise<unknown>> = new Map();
  /** By unique key. */
  readonly replacements: KeyedQueue = new KeyedQueue();
  uniqueLookups: UniqueLookups | undefined;
  uniqueStartReads: StartReads | undefined;
  waitingRelays: WaitingRelays | undefined;
  /** The option of the latest handle that has it. */
  whenEnded: WhenEnded | undefined;
  /** The read of the encryption mark that concurrent `schedules.put` calls share. */
  markRead: Promise<void> | undefined;
  /** The attempt that was last found without its worker, and when that was first seen (`../admin/listing/oldest-ready.ts`). */
  lastCrash: { readonly revision: number; readonly seenAt: number } | undefined;
  /** The tasks whose handler called a missing step after its run had ended, and how much later, in ms. */
  readonly lateReplays: Map<string, number> = new Map();
  /** Until when replays are hurried (`../run/divergence/paced-replay.ts`). */
  hurriedUntil: number = Number.NEGATIVE_INFINITY;
  /** By `InternalType.kind`, once a worker has seen that marker. Workers share them, or they would be reported as duplicates. */
  readonly internalHandlers: { sending?: unknown; submitting?: unknown } = {};
  /** Whether the type has `TaskKeys.sendingMarker`. Undefined until a worker has listed the control keys. */
  hasSendingMarker: boolean | undefined;
  /** Whether the type is known to have `TaskKeys.groupsMarker`. */
  hasGroupsMarker = false;
  readonly #store: Store;
  readonly #type: string;
  #handlers: HandlerState | undefined;
  #queue: QueueState | undefined;
  #taskIds: OrderedIds | undefined;

  constructor(store: Store, type: string) {
    this.#store = store;
    this.#type = type;
    this.completions = new CompletionWatcher(store, type);
    this.deadlines = new DeadlineLeases(store);
  }

  /** Returns the state of the type's queue. A type that is only a dependency of other tasks never needs it. */
  queueState(layout: Layout): QueueState {
    this.#queue ??= new QueueState(this.#store, layout);
    return this.#queue;
  }

  get handlers(): HandlerState {
    this.#handlers ??= new HandlerState(this.#store.clock, describeNamed("task type", this.#type));
    return this.#handlers;
  }

  get taskIds(): OrderedIds {
    this.#taskIds ??= new OrderedIds(this.#store);
    return this.#taskIds;
  }
}
