import { type Seal, sealedMessage } from "../../shared/wire/seal.ts";
import { callError } from "../failure.ts";

/** Two moves of one store would each run its unfinished work, and so would a target whose source was unsealed. */
export function requireSameMove(store: string, found: Seal | null, wanted: Seal): void {
  if (found !== null && found.moveId !== wanted.moveId) throw callError(sealedMessage(store, found));
  if (found === null && wanted.isFinished)
    throw callError(
      `${store} was unsealed during the move, so the copy may be out of date: move it to an empty target`,
    );
}
