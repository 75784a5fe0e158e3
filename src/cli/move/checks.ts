/** Decides from the state of both stores whether a move may start or continue. */
import { formatByteSize } from "../../shared/wire/byte-size.ts";
import { usageError } from "../failure.ts";
import type { Seal } from "../seal/index.ts";
import { unsealCommand } from "./advice.ts";
import type { Location } from "./location.ts";
import { MARKER_KEY } from "./marker.ts";
import type { Survey } from "./survey.ts";
import type { TargetState } from "./target.ts";

interface Plan {
  readonly from: Location;
  readonly to: Location;
  readonly survey: Survey;
  readonly seal: Seal | null;
  readonly state: TargetState;
}

export function hasMoved({ to, seal, state }: Plan): boolean {
  return seal?.isFinished === true && seal.target === to.name && state.contents !== null && state.copy === null;
}

export function checkSource({ from, to, survey, seal, state }: Plan): void {
  if (survey.isUnfinishedCopy)
    throw usageError(
      `${from.name} holds the unfinished copy of another move (it has the key ${MARKER_KEY}): finish that move first`,
    );
  if (seal === null && survey.keys === 0)
    throw usageError(`${from.name} has no keys, so there is nothing to move: check --from`);
  if (seal === null || state.copy?.moveId === seal.moveId) return;
  if (seal.target === to.name && (!seal.isFinished || state.isStaged === true)) return;
  throw usageError(
    seal.isFinished
      ? `${from.name} has already moved to ${seal.target}: move that store instead. To use the old data, and repeat the work done since, run ${unsealCommand(from)}`
      : `${from.name} is sealed by an unfinished move to ${seal.target}: finish that move, or run ${unsealCommand(from)}`,
  );
}

export function checkTarget(plan: Plan): void {
  requireUnused(plan);
  const { to, survey, state } = plan;
  const needed = survey.bytes + survey.keys * state.bytesPerKey;
  if (state.quotaBytes <= 0 || needed < state.quotaBytes) return;
  const remedy =
    to.kind === "directory"
      ? "pass a higher --quota-backend-bytes, and give start() the same quotaBackendBytes"
      : "restart its members with a higher --quota-backend-bytes";
  throw usageError(
    `the data needs ${formatByteSize(needed)}, but the quota of ${to.name} is ${formatByteSize(state.quotaBytes)}: ${remedy}`,
  );
}

function requireUnused({ from, to, seal, state: { contents, copy } }: Plan): void {
  if (contents === null) return;
  const empty = {
    directory: "a new directory",
    postgres: "a new ?schema=",
    cluster: "members with new data directories",
  }[to.kind];
  const remedy = `${seal === null ? "" : `run ${unsealCommand(from)}, and `}move to ${empty}`;
  if (copy === null) {
    const earlier =
      from.kind === "cluster" ? ". If an earlier run of this command filled it, that copy was complete" : "";
    throw usageError(
      `${to.name} is not empty (it has ${contents}), and merging could repeat finished work: ${remedy}${earlier}`,
    );
  }
  if (copy.moveId !== seal?.moveId && copy.source !== from.name)
    throw usageError(`${to.name} holds an unfinished copy of ${copy.source}: finish that move, or ${remedy}`);
  if (copy.isUsed) {
    const how =
      to.kind === "postgres"
        ? "DROP SCHEMA ... CASCADE, if the schema holds nothing of yours"
        : 'quorate del "" --prefix, with its --endpoints';
    const { change } = copy;
    const finding = `a client ${change?.isCertain === false ? "may have" : "has"} written to the unfinished copy in ${to.name}${change === undefined ? "" : ` (${change.detail})`}`;
    const unseal = seal?.isFinished === true ? `, run ${unsealCommand(from)},` : "";
    throw usageError(
      `${finding}, and copying again would lose its writes and undo its deletions: stop that client and check what it did. To discard its work, empty the target (${how})${unseal} and run this command again. To keep its work for inspection, ${remedy}`,
    );
  }
}
