import type { GlobalTransaction, Quorate } from "../../src/index.ts";
import type { AnyParticipant } from "./participants/participant-at.ts";

export interface Ledgers {
  readonly postgres: AnyParticipant;
  readonly mariadb: AnyParticipant;
  readonly kv: Quorate["kv"];
}

/** Makes the transfer whose results are the `BALANCES` of `three-phase/transfer.ts`. */
export async function moveMoney(
  tx: GlobalTransaction,
  { postgres, mariadb, kv }: Ledgers,
  account: number,
): Promise<void> {
  await tx.on(postgres).query("UPDATE accounts SET balance = balance - 30 WHERE id = $1", [account]);
  await tx.on(mariadb).query("UPDATE accounts SET balance = balance + 10 WHERE id = ?", [account]);
  const entry = await tx.on(kv).get(`account/${account}`);
  await tx.on(kv).put(`account/${account}`, String(Number(entry?.value) + 20));
}
