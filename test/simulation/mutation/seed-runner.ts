/**
 * The entry point of a child process. Runs the requested seeds one at a time, with the mutant that the loader has
 * applied, if any.
 *
 *     parent: { seed: 7, engine: "raft", profile: "default" }
 *     child:  { seed: 7, failure: { property, message } | null, cpuMs, unpatched: [] }
 *
 * An error while loading a module ends the process before it sends "ready". That is a bug in the mutation suite, and
 * never counts as a detection.
 */
import { SafetyViolation } from "../../../src/server/consensus/invariant-checks/violation.ts";
import { applyEngineProfile, isEngineProfile } from "./engine-fault-profiles.ts";
import { unpatchedFiles } from "./loader.ts";
import type { Level } from "./mutant.ts";
import type { SeedRequest, SeedResponse } from "./seed-process.ts";

type Failure = SeedResponse["failure"];
type Run = (request: SeedRequest) => Promise<Failure>;

/** Loads only the requested level, because each level must be able to run without the others. */
async function loadLevel(level: Level): Promise<Run> {
  if (level === "engine") {
    const { generatePlan, runSwarm } = await import("../../../src/server/consensus/testing/swarm.ts");
    const { engines } = await import("../../../src/server/consensus/engines.ts");
    return async ({ seed, engine, profile }) => {
      const kind = engines.get(engine);
      if (kind === undefined) throw new Error(`there is no engine ${engine}: ${[...engines.keys()].join(", ")}`);
      try {
        runSwarm(kind, applyEngineProfile(profile, generatePlan(seed)));
        return null;
      } catch (error) {
        return toFailure(error);
      }
    };
  }
  if (level === "protocol") {
    const { runProtocolSeed } = await import("../../../src/transactions/protocol/testing/run-seed.ts");
    return async ({ seed }) => {
      try {
        return runProtocolSeed(seed);
      } catch (error) {
        return toFailure(error);
      }
    };
  }
  const { runPlan } = await import("../../../src/simulator/cluster/run-seed.ts");
  const { planOf } = await import("./fault-profiles.ts");
  return async ({ seed, engine, profile }) => {
    if (isEngineProfile(profile))
      throw new Error(`"${profile}" is an engine fault profile and cannot be used for a cluster`);
    return (await runPlan(planOf(seed, engine, profile))).failure;
  };
}

/**
 * Converts an exception to a failure. The runner wraps errors to add the seed, so this uses the error's `cause`, if
 * any, to find the violated property.
 */
function toFailure(thrown: unknown): Failure {
  const error = thrown instanceof Error && thrown.cause instanceof Error ? thrown.cause : thrown;
  if (error instanceof SafetyViolation) return { property: error.property, message: error.message };
  if (!(error instanceof Error)) return { property: "no exception", message: String(error) };
  const property = error.name === "InvariantViolation" ? "invariant" : "no exception";
  return { property, message: error.message };
}

const requestedLevel = process.argv[2];
const level: Level = requestedLevel === "engine" || requestedLevel === "protocol" ? requestedLevel : "cluster";
const run = await loadLevel(level);
process.on("message", (request: SeedRequest) => {
  void run(request).then((failure) => {
    const { user, system } = process.cpuUsage();
    const cpuMs = (user + system) / 1_000;
    const response: SeedResponse = { seed: request.seed, failure, cpuMs, unpatched: unpatchedFiles() };
    process.send?.(response);
  });
});
process.on("disconnect", () => process.exit());
process.send?.("ready");
