/**
 * A child process that owns a transaction branch. It adds 7 to account 1 and prepares if `prepare` is set. It then
 * prints its vote (or `changed` if it did not prepare) and waits to be killed or paused.
 *
 *   node branch-process.ts '{"kind":"MariaDB","name":"accounts","port":3306,"transaction":"t-1","prepare":true}'
 */
import { type DatabaseKind, participantAt } from "./participant-at.ts";

export interface BranchSettings {
  readonly kind: DatabaseKind;
  readonly name: string;
  readonly port: number;
  readonly transaction: string;
  readonly prepare: boolean;
  readonly timeoutMs: number;
}

const { kind, name, port, transaction, prepare, timeoutMs } = JSON.parse(process.argv[2] ?? "{}") as BranchSettings;
const participant = participantAt(kind, name, port, 2);
const branch = await participant.begin(transaction, { timeoutMs });
await branch.handle.query("UPDATE accounts SET balance = balance + 7 WHERE id = 1");
const vote = prepare ? await branch.prepare({ timeoutMs }) : "changed";
process.stdout.write(`${vote}\n`);
setInterval(() => undefined, 60_000);
