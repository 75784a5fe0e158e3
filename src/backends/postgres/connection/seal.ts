/** Lets a client that only reads notice a seal, through one more column in statements that it sends anyway. */
import type { Clock } from "../../../environment.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { isSeal, sealedMessage } from "../../../shared/wire/seal.ts";
import type { Schema } from "../sql/schema.ts";

/** Returns SQL for the seal as JSON in hex, or NULL. It needs no privilege on `pg_proc`. */
export function sealColumn({ id }: Schema): string {
  return `substring(pg_get_functiondef(to_regprocedure($name$${id}.sealed()$name$)) FROM '-- seal ([0-9a-f]+)')`;
}

export function warnIfSealed(column: string | null | undefined, { id }: Schema, clock: Clock): void {
  if (!column) return;
  const seal: unknown = JSON.parse(Buffer.from(column, "hex").toString());
  if (isSeal(seal)) logOf(clock).warnOnce(sealedMessage(`the Quorate schema ${id}`, seal), "QUORATE_POSTGRES");
}
