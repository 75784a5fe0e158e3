/** Describes and reads the contents of a fixture. The release that wrote the fixture records them in contents.json. */

import { createHash } from "node:crypto";
import type { KeyValue, Quorate } from "../../src/core.ts";
import { completions } from "./scenarios/completions.ts";
import { coordination } from "./scenarios/coordination.ts";
import { copiedErrors, largeChildErrors } from "./scenarios/copied-errors.ts";
import { dependencyOutcomes, settledOutcomes } from "./scenarios/dependency-outcomes.ts";
import { deploys } from "./scenarios/deploys.ts";
import { encryption } from "./scenarios/encryption.ts";
import { entities } from "./scenarios/entities.ts";
import { failedCleanups } from "./scenarios/failed-cleanups.ts";
import { failingSteps } from "./scenarios/failing-steps.ts";
import { endedHolders, formerHolders } from "./scenarios/former-holders.ts";
import { cancelledGroup, groups, heldMember, unfinishedAdd } from "./scenarios/groups.ts";
import { keptCheckpoints } from "./scenarios/kept-checkpoints.ts";
import { keptSteps } from "./scenarios/kept-steps.ts";
import { kvParticipants } from "./scenarios/kv-participant.ts";
import { labels } from "./scenarios/labels.ts";
import { largeSteps } from "./scenarios/large-steps.ts";
import { lateOutcome } from "./scenarios/late-outcomes.ts";
import { limitedRetries } from "./scenarios/limited-retries.ts";
import { marked } from "./scenarios/marked.ts";
import { lostCall, pausedHolder } from "./scenarios/marked-waits.ts";
import { partitions } from "./scenarios/partitions.ts";
import { pausedSchedule } from "./scenarios/paused-schedule.ts";
import { reactions } from "./scenarios/reactions.ts";
import { registeredClasses } from "./scenarios/registered-classes.ts";
import { passedRelays, relays } from "./scenarios/relays.ts";
import { replicaHints } from "./scenarios/replica-hints.ts";
import { replicas } from "./scenarios/replicas.ts";
import { requests } from "./scenarios/requests.ts";
import { rewinds } from "./scenarios/rewinds.ts";
import type { Scenario } from "./scenarios/scenario.ts";
import { sendingTasks, unreceivedMessage } from "./scenarios/sending-tasks.ts";
import { sharedRefunds } from "./scenarios/shared-refunds.ts";
import { stableNames } from "./scenarios/stable-names.ts";
import { endedBackoff } from "./scenarios/step-backoffs.ts";
import { stepRecords } from "./scenarios/step-records.ts";
import { stuckSaga } from "./scenarios/stuck-saga.ts";
import { taskFeatures } from "./scenarios/task-features.ts";
import { transactions } from "./scenarios/transactions.ts";
import { typedValues } from "./scenarios/typed-values.ts";
import { uniqueKeys } from "./scenarios/unique-keys.ts";
import { unmarked } from "./scenarios/unmarked.ts";
import { work } from "./scenarios/work.ts";
import { workOptions } from "./scenarios/work-options.ts";
import { workflows } from "./scenarios/workflows.ts";

export const SCENARIOS: Readonly<Record<string, Scenario>> = {
  ...coordination,
  ...transactions,
  ...taskFeatures,
  ...workflows,
  completions,
  "unique-keys": uniqueKeys,
  "former-holders": formerHolders,
  "ended-holders": endedHolders,
  ...requests,
  ...encryption,
  ...entities,
  ...stepRecords,
  "large-steps": largeSteps,
  ...rewinds,
  "copied-errors": copiedErrors,
  "large-child-errors": largeChildErrors,
  "ended-backoff": endedBackoff,
  "failing-steps": failingSteps,
  "kept-steps": keptSteps,
  "kept-checkpoints": keptCheckpoints,
  ...reactions,
  relays,
  "passed-relays": passedRelays,
  ...kvParticipants,
  "late-outcome": lateOutcome,
  partitions,
  replicas,
  "replica-hints": replicaHints,
  ...stableNames,
  "typed-values": typedValues,
  "registered-classes": registeredClasses,
  "dependency-outcomes": dependencyOutcomes,
  "settled-outcomes": settledOutcomes,
  labels,
  "failed-cleanups": failedCleanups,
  "shared-refunds": sharedRefunds,
  groups,
  "unfinished-add": unfinishedAdd,
  "cancelled-group": cancelledGroup,
  "held-member": heldMember,
  "sending-tasks": sendingTasks,
  "unreceived-message": unreceivedMessage,
  "paused-holder": pausedHolder,
  "lost-call": lostCall,
  "paused-schedule": pausedSchedule,
  "stuck-saga": stuckSaga,
  ...marked,
  ...unmarked,
  ...limitedRetries,
  ...deploys,
  ...workOptions,
  ...work,
};
export const ROOT = { name: "root", password: "root password" };
/** A user that may only read keys under `public/`. */
export const READER = { name: "reader", password: "pässword" };

export interface Run {
  readonly scenario: string;
  readonly name: string;
  readonly saved: string;
}

export interface StoredKey {
  readonly key: string;
  readonly valueHash: string;
  readonly lease: string;
  readonly revisions: readonly [create: number, mod: number, version: number];
}

/** The contents.json of a fixture. */
export interface Contents {
  readonly runs: readonly Run[];
  readonly compactedAt: number;
  readonly revision: number;
  /** All keys at `revision`. */
  readonly keys: readonly StoredKey[];
  /** All changes after `compactedAt`, up to `revision`. */
  readonly history: readonly StoredKey[];
}

const ALL_KEYS = { key: "\0", rangeEnd: "\0" };

/** @param revision 0 for the latest */
export async function readKeys({ store }: Quorate, revision: number): Promise<StoredKey[]> {
  const filters = { minModRevision: 0, maxModRevision: 0, minCreateRevision: 0, maxCreateRevision: 0 };
  const form = { limit: 0, sortOrder: 0, sortTarget: 0, keysOnly: false, countOnly: false, serializable: false };
  return (await store.range({ ...ALL_KEYS, ...filters, ...form, revision })).kvs.map(summarize);
}

export async function readHistory({ store }: Quorate, after: number, last: number): Promise<StoredKey[]> {
  const changes: KeyValue[] = [];
  const request = { ...ALL_KEYS, startRevision: after + 1, prevKv: false, without: [], progress: false };
  for await (const { revision, events } of store.watch(request)) {
    changes.push(...events.map(({ kv }) => kv));
    if (revision >= last) break;
  }
  return changes.filter(({ modRevision }) => modRevision <= last).map(summarize);
}

function summarize({ key, value, lease, createRevision, modRevision, version }: KeyValue): StoredKey {
  const valueHash = createHash("sha256").update(value, "latin1").digest("hex").slice(0, 12);
  return { key, valueHash, lease: String(lease), revisions: [createRevision, modRevision, version] };
}
