/** The reverse of `../data.integration.test.ts`: the latest release resumes the work that a current client has left at a crash. */
import { test } from "node:test";
import * as current from "../../../src/index.ts";
import { CLIENT, OPTIONS } from "../fixture.ts";
import { CURRENT, importEntryPoint, importLatest, LATEST, missingHistory } from "../releases.ts";
import { copiedErrors } from "../scenarios/copied-errors.ts";
import { dependencyOutcomes } from "../scenarios/dependency-outcomes.ts";
import { deploys } from "../scenarios/deploys.ts";
import { encryption } from "../scenarios/encryption.ts";
import { failedCleanups } from "../scenarios/failed-cleanups.ts";
import { failingSteps } from "../scenarios/failing-steps.ts";
import { groups, unfinishedAdd } from "../scenarios/groups.ts";
import { keptSteps } from "../scenarios/kept-steps.ts";
import { kvParticipants } from "../scenarios/kv-participant.ts";
import { labels } from "../scenarios/labels.ts";
import { largeSteps } from "../scenarios/large-steps.ts";
import { lateOutcome } from "../scenarios/late-outcomes.ts";
import { limitedRetries } from "../scenarios/limited-retries.ts";
import { marked } from "../scenarios/marked.ts";
import { partitions } from "../scenarios/partitions.ts";
import { pausedSchedule } from "../scenarios/paused-schedule.ts";
import { registeredClasses } from "../scenarios/registered-classes.ts";
import { replicaHints } from "../scenarios/replica-hints.ts";
import { replicas } from "../scenarios/replicas.ts";
import { requests } from "../scenarios/requests.ts";
import { rewinds } from "../scenarios/rewinds.ts";
import { sharedRefunds } from "../scenarios/shared-refunds.ts";
import { stableNames } from "../scenarios/stable-names.ts";
import { endedBackoff } from "../scenarios/step-backoffs.ts";
import { stepRecords } from "../scenarios/step-records.ts";
import { stuckSaga } from "../scenarios/stuck-saga.ts";
import { typedValues } from "../scenarios/typed-values.ts";
import { uniqueKeys } from "../scenarios/unique-keys.ts";
import { workOptions } from "../scenarios/work-options.ts";
import { Server } from "../server.ts";

/** These do not need time to pass between `write` and `resume`. */
const SCENARIOS = Object.entries({
  ...requests,
  ...encryption,
  ...stepRecords,
  ...workOptions,
  ...rewinds,
  ...deploys,
  ...stableNames,
  ...marked,
  ...limitedRetries,
  ...kvParticipants,
  copiedErrors,
  dependencyOutcomes,
  endedBackoff,
  failedCleanups,
  failingSteps,
  groups,
  keptSteps,
  labels,
  largeSteps,
  lateOutcome,
  partitions,
  pausedSchedule,
  registeredClasses,
  replicas,
  replicaHints,
  sharedRefunds,
  stuckSaga,
  typedValues,
  unfinishedAdd,
  uniqueKeys,
});

test(`${LATEST} takes over`, { ...OPTIONS, skip: missingHistory(LATEST) }, async (t) => {
  const released = await importLatest(".");
  await using server = await Server.create();
  await server.start(CURRENT);
  const takeOver = async (name, scenario) => {
    const writer = await current.connect(server.url, { sessionTtlMs: 10_000 });
    const saved = await scenario
      .write({ api: current, load: (subpath) => importEntryPoint(CURRENT, subpath), q: writer, name })
      .finally(() => writer.store.close());
    await using q = await released.connect(server.url, CLIENT);
    await scenario.resume({
      api: released,
      load: importLatest,
      q,
      name,
      saved,
      hasLeases: true,
      hasSessions: true,
    });
  };
  await Promise.all(SCENARIOS.map(([name, scenario]) => t.test(name, () => takeOver(name, scenario))));
});
