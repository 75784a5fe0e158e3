/**
 * Fences the write of a message by the claim on its task. The message's ID is not enough: a throw or a drop stores none, so a
 * worker that has lost the task could still apply the message, after its failure and after the sender's later ones.
 */
import { getOp, rangeAt } from "../../client/kv/requests.ts";
import type { RequestOp, ResponseOp } from "../../shared/wire/kv.ts";
import type { Call, TaskClaim } from "./call.ts";

export function taskClaimsOf(calls: readonly Call[]): TaskClaim[] {
  return calls.flatMap((call) => taskClaimOf(call) ?? []);
}

export function taskClaimReads(claims: readonly TaskClaim[]): RequestOp[] {
  return claims.map(({ key }) => getOp(key));
}

/** Returns the calls whose claims are gone. `responses` start with those of `taskClaimReads`. */
export function withLostClaims<C extends Call>(calls: readonly C[], responses: readonly ResponseOp[]): C[] {
  return calls
    .filter((call) => taskClaimOf(call) !== undefined)
    .filter((call, at) => rangeAt(responses, at).kvs[0]?.createRevision !== taskClaimOf(call)?.fence);
}

function taskClaimOf({ request }: Call): TaskClaim | undefined {
  return request.kind === "message" ? request.taskClaim : undefined;
}
