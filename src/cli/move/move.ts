/**
 * Runs a move: checks, seal, backup, restore, verification. Its only state is the source's seal and the target's marker or
 * staging directory. The move is over when the target is no longer marked; until then, a new run repeats the copy.
 */
import { randomUUID } from "node:crypto";
import { onInterruption } from "../backup/interruption.ts";
import { automaticRevision } from "../backup/revision.ts";
import { callError, usageError } from "../failure.ts";
import type { Terminal } from "../terminal.ts";
import { causeOf, leftBehind, type Outcome, waysOut } from "./advice.ts";
import { checkSource, checkTarget, hasMoved } from "./checks.ts";
import { clusterTarget } from "./cluster-target.ts";
import { directoryTarget } from "./directory-target.ts";
import { Display } from "./display.ts";
import { embeddedFilesOf } from "./embedded-files.ts";
import type { Location } from "./location.ts";
import { Marker } from "./marker.ts";
import { schemaTarget } from "./postgres-target.ts";
import { sourceAt } from "./source.ts";
import { openSpool, spool } from "./spool.ts";
import { surveyOf } from "./survey.ts";
import type { MoveTarget } from "./target.ts";

export interface MoveOptions {
  readonly dryRun?: boolean;
  readonly quotaBackendBytes?: number;
  /** Accepts that the revision of an etcd target is not raised. */
  readonly revision?: "0";
}

export async function move(from: Location, to: Location, options: MoveOptions, terminal: Terminal): Promise<Outcome> {
  using display = new Display(terminal);
  const source = sourceAt(from, display.warn);
  const target = targetAt(from, to, options, display);

  display.begin("checking");
  const survey = await source.read(surveyOf);
  const seal = await source.readSeal();
  const state = await target.inspect().catch((error: unknown) => {
    if (seal !== null)
      display.warn(
        `${from.name} is sealed by ${seal.isFinished ? "a finished" : "an unfinished"} move to ${seal.target}`,
      );
    throw error;
  });
  const plan = { from, to, survey, seal, state };
  if (options.revision !== undefined && state.etcdRevision === undefined)
    throw usageError(`--revision applies only to a move into etcd, not to ${to.name}: remove it`);
  const etcdRevision = options.revision === undefined ? state.etcdRevision : undefined;
  let bumpRevision = revisionBump(survey.revision, etcdRevision);
  if (hasMoved(plan)) return { state: "already moved", keys: survey.keys, survey, bumpRevision };
  checkSource(plan);
  await source.requireSealable?.();
  for (const warning of leftBehind(from, to, survey)) display.warn(warning);
  checkTarget(plan);
  await target.requireProtectable?.(survey.state);
  if (options.dryRun === true) return { state: "checked", keys: survey.keys, survey };

  await using file = await openSpool();
  const moveId = seal?.moveId ?? randomUUID();
  let mayBeSealed = seal !== null;
  const needsLogin = survey.state.authEnabled && to.kind === "cluster" && to.connection.user === null;
  using _interruption = onInterruption((signal) =>
    display.warn(`interrupted by ${signal}. ${waysOut(from, mayBeSealed, needsLogin)}`),
  );
  display.begin(state.copy === null ? "preparing the target" : "discarding the unfinished copy");
  try {
    const keys = await target.fill({
      marker: new Marker({ moveId, source: from.name }),
      hasCopy: state.copy !== null,
      async take() {
        mayBeSealed = from.kind !== "cluster";
        if (mayBeSealed) display.begin("sealing the source");
        await source.seal?.({ moveId, target: to.name, isFinished: false });
        display.begin("reading the source");
        const backup = await source.read((data) =>
          spool(file, { ...data, keys: () => display.counting(data.keys(), survey.keys) }, display),
        );
        await source.requireUnchanged?.(backup.metadata.revision);
        bumpRevision = revisionBump(backup.metadata.revision, etcdRevision);
        return backup;
      },
      async finish({ metadata }) {
        await source.requireUnchanged?.(metadata.revision);
        await source.seal?.({ moveId, target: to.name, isFinished: true });
      },
    });
    return { state: "moved", keys, survey, bumpRevision };
  } catch (error) {
    // Sealing itself may have failed.
    if (mayBeSealed) mayBeSealed = await source.readSeal().then(Boolean, () => true);
    throw callError(`${causeOf(error)}. ${waysOut(from, mayBeSealed, needsLogin)}`);
  }
}

/** The source issues no token after it is read, so a target that has reached its revision needs no step. */
function revisionBump(source: number, target: number | undefined): number {
  if (target === undefined || target >= source) return 0;
  return Math.max(0, automaticRevision({ revision: source, savedAt: Date.now() }, target) - target);
}

function targetAt(from: Location, to: Location, { quotaBackendBytes = 0 }: MoveOptions, display: Display): MoveTarget {
  if (to.kind === "directory") {
    const login = from.kind === "cluster" ? from.connection.user : null;
    return directoryTarget(to.name, quotaBackendBytes, embeddedFilesOf(from, to), login, display);
  }
  return to.kind === "postgres" ? schemaTarget(to.postgres, display) : clusterTarget(to.connection, display);
}
