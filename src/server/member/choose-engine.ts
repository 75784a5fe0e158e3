/**
 * What a cluster runs, for ever: a consensus protocol, and what all its members must agree on beside it.
 *
 * It is kept and told as one word (in the data directory's identity, in descriptions to joiners, in the cluster's id):
 * `raft`, `paxos`, or `paxos/2` for Multi-Paxos with a phase 2 quorum of two.
 */

import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { EngineKind, Engines } from "../consensus/engines.ts";

export interface EngineChoice {
  readonly kind: EngineKind;
  /** As in `EngineOptions.flexibleQuorum`; null: a majority. */
  readonly phase2Quorum: number | null;
}

/** What a member was told of it; undefined: nothing. */
export interface RequestedEngine {
  readonly engine?: string | undefined;
  readonly phase2Quorum?: number | undefined;
}

function configError(message: string): QuorateError {
  return new QuorateError("CONFIG", GrpcStatus.invalidArgument, message);
}

/** @throws QuorateError CONFIG: there is no such engine. */
function getEngine(engines: Engines, name: string): EngineKind {
  const engine = engines.get(name);
  if (engine !== undefined) return engine;
  throw configError(`unknown engine "${name}"; available engines: ${[...engines.keys()].join(", ")}`);
}

export function formatEngineChoice({ kind, phase2Quorum }: EngineChoice): string {
  return phase2Quorum === null ? kind.name : `${kind.name}/${phase2Quorum}`;
}

/** @throws QuorateError CONFIG: this program does not know what the word means. */
export function parseEngineChoice(engines: Engines, text: string): EngineChoice {
  const [, name = text, size] = /^([^/]*)\/([1-9]\d{0,3})$/.exec(text) ?? [];
  const kind = getEngine(engines, name);
  return { kind, phase2Quorum: size === undefined ? null : Number(size) };
}

/**
 * What a cluster is founded with.
 * @param fallback the engine where the wish names none.
 * @param voters how many members it begins with.
 * @throws QuorateError CONFIG: there is no such engine, or it does not work like that.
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
 * @param wanted as the member was told.
 * @param found what there is.
 * @param where words that the name of `found` follows.
 * @throws QuorateError CONFIG: what a cluster runs never changes.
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
