/**
 * Selects a cluster's consensus engine and the engine settings that all members must share. Both are fixed at
 * bootstrap.
 *
 * The choice is encoded as one string: `raft`, `paxos`, or `paxos/2` for Multi-Paxos with a phase 2 quorum of two. The
 * string is stored in the data directory's identity, sent to joining members and hashed into the cluster ID.
 */

import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { EngineKind, Engines } from "../consensus/engines.ts";

export interface EngineChoice {
  readonly kind: EngineKind;
  /** See `EngineOptions.flexibleQuorum`. Null means a majority. */
  readonly phase2Quorum: number | null;
}

/** The engine settings in a member's configuration. Undefined means that the setting was not specified. */
export interface RequestedEngine {
  readonly engine?: string | undefined;
  readonly phase2Quorum?: number | undefined;
}

function configError(message: string): QuorateError {
  return new QuorateError("CONFIG", GrpcStatus.invalidArgument, message);
}

/** @throws QuorateError CONFIG if there is no engine with this name */
function getEngine(engines: Engines, name: string): EngineKind {
  const engine = engines.get(name);
  if (engine !== undefined) return engine;
  throw configError(`unknown engine "${name}"; available engines: ${[...engines.keys()].join(", ")}`);
}

export function formatEngineChoice({ kind, phase2Quorum }: EngineChoice): string {
  return phase2Quorum === null ? kind.name : `${kind.name}/${phase2Quorum}`;
}

/** @throws QuorateError CONFIG if the string names an unknown engine */
export function parseEngineChoice(engines: Engines, text: string): EngineChoice {
  const [, name = text, size] = /^([^/]*)\/([1-9]\d{0,3})$/.exec(text) ?? [];
  const kind = getEngine(engines, name);
  return { kind, phase2Quorum: size === undefined ? null : Number(size) };
}

/**
 * Chooses the engine of a new cluster.
 * @param fallback the engine to use if `requested` names none
 * @param voters the number of initial members
 * @throws QuorateError CONFIG if the engine is unknown or does not support the requested phase 2 quorum
 */
export function chooseEngine(
  engines: Engines,
  requested: RequestedEngine,
  fallback: string,
  voters: number,
): EngineChoice {
  const kind = getEngine(engines, requested.engine ?? fallback);
  const phase2Quorum = requested.phase2Quorum ?? null;
  if (phase2Quorum === null) return { kind, phase2Quorum };
  if (kind.flexibleQuorums !== true) {
    const flexibleEngines = [...engines.values()].filter(({ flexibleQuorums }) => flexibleQuorums === true);
    const names = flexibleEngines.map(({ name }) => name).join(" or ") || "an engine with flexible quorums";
    throw configError(
      `--phase2-quorum is ${phase2Quorum}, but --engine is ${kind.name}: only ${names} supports a custom commit quorum`,
    );
  }
  if (Number.isInteger(phase2Quorum) && phase2Quorum >= 1 && phase2Quorum <= voters) return { kind, phase2Quorum };
  throw configError(
    `--phase2-quorum is ${phase2Quorum}, but --initial-cluster names ${voters} member${voters === 1 ? "" : "s"}: it must be a whole number from 1 to ${voters}`,
  );
}

/**
 * Checks that the configured engine settings match those of the existing cluster, which can never change.
 * @param actual the cluster's engine
 * @param source the phrase that precedes the actual engine's name in the error message
 * @throws QuorateError CONFIG if a specified setting differs
 */
export function refuseOtherEngine(
  { engine, phase2Quorum }: RequestedEngine,
  actual: EngineChoice,
  source: string,
): void {
  const { name } = actual.kind;
  if (engine !== undefined && engine !== name) {
    throw configError(`--engine is ${engine}, but ${source} ${name}: omit --engine, or bootstrap a new cluster`);
  }
  if (phase2Quorum === undefined || phase2Quorum === actual.phase2Quorum) return;
  const actualQuorum = actual.phase2Quorum === null ? "a majority" : String(actual.phase2Quorum);
  throw configError(
    `--phase2-quorum is ${phase2Quorum}, but ${source} ${name} with ${actualQuorum}: omit --phase2-quorum, or bootstrap a new cluster`,
  );
}
